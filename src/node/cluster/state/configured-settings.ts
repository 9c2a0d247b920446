/**
 * The settings that the configuration gives to the cluster state: the policies, the password, `crossSlot` and `notifyKeyspaceEvents`.
 *
 * A node runs with the values of the state, whatever its file says. Each member tells the others what its file says. A cluster is
 * founded with the most common value of each setting, and takes another one when all members are up and agree on it. So an operator
 * edits the files and restarts the nodes in turn, while one wrong file changes nothing. A node that has joined and omits a setting has no
 * say in it, since it may have been started with `--join` alone.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { CONFIGURED_POLICIES_ENTRY, encodeConfiguredPolicies } from '../../../policy/policy-entries.ts';
import type { NodeId } from '../../../ports/transport.ts';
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

interface Setting {
  /** Its name in the configuration. */
  readonly name: string;
  readonly entry: ByteString;
  readonly value: Uint8Array;
  readonly isOmitted: boolean;
}

function settingsOf(options: NodeOptions): readonly Setting[] {
  const { policies, isPolicyNamed = false, passwordDigest = '', crossSlot = 'auto', events = 0 } = options;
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
      value: bytesOf(crossSlot === 'split' ? 'split' : 'atomic'),
      isOmitted: crossSlot === 'auto',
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
  /** The settings in which this node has a say. */
  readonly #stated: readonly Setting[];
  /** The entries of all settings, as this node's file has them. */
  readonly own: Entries;
  /** The entries of `#stated`, for the other members. */
  readonly stated: Entries;

  constructor(
    context: AgreementContext,
    options: NodeOptions,
    greetingOf: (link: Link) => Greeting | undefined,
  ) {
    this.#context = context;
    this.#greetingOf = greetingOf;
    const all = settingsOf(options);
    this.#stated = all.filter(({ isOmitted }) => !(isOmitted && options.hasJoined === true));
    this.own = new Map(all.map(({ entry, value }) => [entry, value]));
    this.stated = new Map(this.#stated.map(({ entry, value }) => [entry, value]));
  }

  /** Returns what this node and the live members say of a setting. */
  #statementsOf(entry: ByteString): { readonly node: NodeId; readonly value: Uint8Array }[] {
    const { self, links } = this.#context;
    const peers = [...links.all()].map((link) => ({
      node: link.member.id,
      value: this.#greetingOf(link)?.settings.get(entry),
    }));
    return [{ node: self, value: this.stated.get(entry) }, ...peers].flatMap(({ node, value }) =>
      value === undefined ? [] : { node, value },
    );
  }

  mostCommon(): Entries {
    const commonest = (entry: ByteString): Uint8Array | undefined => {
      const groups = Map.groupBy(this.#statementsOf(entry), ({ value }) => byteString(value));
      return [...groups.values()].sort((a, b) => b.length - a.length)[0]?.[0]?.value;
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

  /** Returns a setting that all files have changed, if this node is the first of those that have a say in it. */
  agreedChange(entries: Entries): Setting | undefined {
    const { self, links } = this.#context;
    if (![...links.all()].every((link) => this.#greetingOf(link) !== undefined)) return undefined;
    return this.#differing(entries).find(({ entry, value }) =>
      this.#statementsOf(entry).every((other) => other.node >= self && isSameValue(other.value, value)),
    );
  }
}
