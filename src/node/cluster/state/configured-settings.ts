/**
 * The settings that the configuration gives to the cluster state: the policies, the password, `crossSlot` and `notifyKeyspaceEvents`.
 *
 * A node runs with the values of the state, whatever its file says. A file *states* a setting if it names it, or has named it at an
 * earlier start on this disk, so that removing a line is an edit too. A node that was started with `--join` alone states nothing.
 *
 * The cluster takes another value when all members are up, most of them state that value, and none states a different one. So an
 * operator edits the files and restarts the nodes in turn, while one wrong file of three changes nothing.
 */

import { BYTES_EMPTY, type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CONFIGURED_POLICIES_ENTRY, encodeConfiguredPolicies } from '../../../policy/policy-entries.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { Greeting } from '../../../wire/state-messages.ts';
import { CONFIGURED_EVENTS_ENTRY } from '../../api/events.ts';
import {
  CONFIGURED_CROSS_SLOT_ENTRY,
  CONFIGURED_PASSWORD_ENTRY,
  type NodeOptions,
} from '../../api/options.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import type { Link } from '../peers/links.ts';
import { type Entries, isSameValue } from './cluster-state.ts';

/** Lists the entries of the settings that this node's file has ever named, one on each line. */
const statedKey: ByteString = `${META_PREFIX}stated-settings`;

interface Setting {
  /** Its name in the configuration. */
  readonly name: string;
  readonly entry: ByteString;
  readonly value: Uint8Array;
  readonly isOmitted: boolean;
}

function settingsOf(options: NodeOptions): readonly Setting[] {
  const { policies, isPolicyNamed = false, passwordDigest = '', crossSlot, events = 0 } = options;
  const { defaultPolicy, rules } = policies;
  return [
    {
      name: 'policy or policies',
      entry: CONFIGURED_POLICIES_ENTRY,
      value: encodeConfiguredPolicies({ isNamed: isPolicyNamed, defaultPolicy, rules }),
      isOmitted: !isPolicyNamed && rules.length === 0,
    },
    {
      name: 'password',
      entry: CONFIGURED_PASSWORD_ENTRY,
      value: bytesOf(passwordDigest),
      isOmitted: passwordDigest === '',
    },
    {
      name: 'crossSlot',
      entry: CONFIGURED_CROSS_SLOT_ENTRY,
      value: bytesOf(crossSlot ?? 'atomic'),
      isOmitted: crossSlot === undefined,
    },
    {
      name: 'notifyKeyspaceEvents',
      entry: CONFIGURED_EVENTS_ENTRY,
      value: bytesOf(String(events)),
      isOmitted: events === 0,
    },
  ];
}

export class ConfiguredSettings {
  readonly #context: AgreementContext;
  readonly #greetingOf: (link: Link) => Greeting | undefined;
  readonly #stated: readonly Setting[];
  readonly #isRecordOutdated: boolean;
  /** The entries of all settings, as this node's file has them. */
  readonly own: Entries;
  /** Those that it states. */
  readonly stated: Entries;

  /** @throws CodedError if storage cannot be read */
  constructor(
    context: AgreementContext,
    options: NodeOptions,
    storage: Pick<Storage, 'get'>,
    greetingOf: (link: Link) => Greeting | undefined,
  ) {
    this.#context = context;
    this.#greetingOf = greetingOf;
    const all = settingsOf(options);
    const recorded = byteString(
      verifiedBody(readMetadata(storage, statedKey) ?? BYTES_EMPTY) ?? BYTES_EMPTY,
    ).split('\n');
    this.#stated = all.filter(({ entry, isOmitted }) => !isOmitted || recorded.includes(entry));
    this.#isRecordOutdated = this.#stated.some(({ entry }) => !recorded.includes(entry));
    this.own = new Map(all.map(({ entry, value }) => [entry, value]));
    this.stated = new Map(this.#stated.map(({ entry, value }) => [entry, value]));
  }

  start(): void {
    if (!this.#isRecordOutdated) return;
    const record = withChecksum(bytesOf([...this.stated.keys()].join('\n')));
    this.#context.replica.writeMetadata(statedKey, record, { stored: () => {} });
  }

  /** Returns the values that this node and the live members have for a setting, or only those that they state. */
  #valuesOf(
    entry: ByteString,
    which: 'settings' | 'stated',
  ): { readonly node: NodeId; readonly value: Uint8Array }[] {
    const { self, links } = this.#context;
    const own = { node: self, value: (which === 'stated' ? this.stated : this.own).get(entry) };
    const peers = [...links.all()].map((link) => ({
      node: link.member.id,
      value: this.#greetingOf(link)?.[which].get(entry),
    }));
    return [own, ...peers].flatMap(({ node, value }) => (value === undefined ? [] : { node, value }));
  }

  /**
   * Returns the entries with which to found the cluster: the most common value of each setting.
   * @param isUpgrade only the files that state a setting count then, because nodes may have joined the cluster without its file
   */
  first(isUpgrade: boolean): Entries {
    const commonest = (entry: ByteString): Uint8Array | undefined => {
      const byValue = Map.groupBy(this.#valuesOf(entry, isUpgrade ? 'stated' : 'settings'), ({ value }) =>
        byteString(value),
      );
      return [...byValue.values()].sort((a, b) => b.length - a.length)[0]?.[0]?.value;
    };
    return new Map([...this.own].map(([entry, own]) => [entry, commonest(entry) ?? own]));
  }

  #differing(entries: Entries): readonly Setting[] {
    return this.#stated.filter(({ entry, value }) => !isSameValue(value, entries.get(entry)));
  }

  /** Returns the names of the settings in which this node's file differs from the state. */
  differingNames(entries: Entries): readonly string[] {
    return this.#differing(entries).map(({ name }) => name);
  }

  /** Returns a setting that the cluster is to adopt, if this node is the first that states it. */
  agreedChange(entries: Entries): Setting | undefined {
    const { self, links, topology } = this.#context;
    // A member that is being removed counts as down, because a cancel would reinstate it.
    if (topology.lost.length > 0) return undefined;
    if (![...links.all()].every((link) => this.#greetingOf(link) !== undefined)) return undefined;
    return this.#differing(entries).find(({ entry, value }) => {
      const stated = this.#valuesOf(entry, 'stated');
      return (
        2 * stated.length > topology.members.length &&
        stated.every((other) => other.node >= self && isSameValue(other.value, value))
      );
    });
  }
}
