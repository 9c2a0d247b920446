/**
 * Accepts the changes to policies and cluster metadata that this node's clients request. A change is validated, timestamped
 * and stored locally, and only then sent to the other members.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { type VersionId, versionsOf, writeRegister } from '../../../policy/multi-value-register.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { TimestampedRule } from '../../../policy/policy-document.ts';
import { isPolicyRule, METADATA_ENTRY_PREFIX } from '../../../policy/policy-document.ts';
import type { PolicyDone, VersionsChange } from '../../api/api.ts';
import { timestampNow } from '../identity/timestamps.ts';
import { checkMetadataChange, checkPolicyChange, notChanged } from './change-checks.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { Policies } from './policies.ts';
import type { PolicyBroadcast } from './policy-broadcast.ts';
import type { PolicyStore } from './policy-store.ts';

/** Maximum changes in flight from this node. */
const changesMax = 64;

/** A rule that has no timestamp yet. */
interface DraftRule extends Pick<TimestampedRule, 'prefix' | 'policy' | 'metadata'> {
  /** Builds the metadata value if it depends on the timestamp. */
  readonly metadataAt?: (timestamp: VersionId) => Uint8Array;
}

export class LocalChanges {
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #store: PolicyStore;
  readonly #broadcast: PolicyBroadcast;
  readonly #isOpen: () => boolean;
  /** Number of changes waiting for storage. */
  #storing = 0;

  /** @param isOpen returns true while changes are accepted */
  constructor(
    context: PoliciesContext,
    policies: Policies,
    store: PolicyStore,
    broadcast: PolicyBroadcast,
    isOpen: () => boolean,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#store = store;
    this.#broadcast = broadcast;
    this.#isOpen = isOpen;
  }

  /** See `NodeApi.setPolicy`. */
  change(prefix: ByteString, given: Policy | undefined, done: PolicyDone): void {
    // A prefix under NOEVICT stays protected, unless the new policy says EVICT.
    const isProtected = this.#policies
      .list()
      .some((each) => each.prefix === prefix && each.policy.evict === false);
    const policy = given !== undefined && isProtected ? { evict: false, ...given } : given;
    const rejection =
      this.#checkAvailable() ??
      checkPolicyChange(this.#store.submitted, this.#context.topology, prefix, policy);
    if (rejection !== undefined) done(rejection, undefined);
    else this.#commit([{ prefix, policy }], done);
  }

  /** See `NodeApi.setMetadata`. */
  changeMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void {
    const rejection = this.#checkAvailable() ?? checkMetadataChange(this.#store.submitted, entries);
    if (rejection !== undefined) {
      done(rejection, undefined);
      return;
    }
    const drafts = [...entries].map(([name, bytes]) => {
      const draft = { prefix: METADATA_ENTRY_PREFIX + name, policy: undefined };
      return bytes === undefined ? draft : { ...draft, metadata: bytes };
    });
    this.#commit(drafts, done);
  }

  /** See `NodeApi.updateMetadataVersions`. */
  changeVersions(changes: ReadonlyMap<ByteString, VersionsChange>, done: PolicyDone): void {
    const rejection = this.#checkAvailable();
    if (rejection !== undefined) {
      done(rejection, undefined);
      return;
    }
    const contents = new Map<ByteString, Uint8Array>();
    const drafts = [...changes].map(([name, change]): DraftRule => {
      const prefix = METADATA_ENTRY_PREFIX + name;
      const known = this.#store.submitted.get(prefix)?.metadata;
      const content = change(versionsOf(known));
      contents.set(name, content);
      return {
        prefix,
        policy: undefined,
        metadataAt: (timestamp) => writeRegister(known, content, timestamp),
      };
    });
    const why = checkMetadataChange(this.#store.submitted, contents);
    if (why !== undefined) done(why, undefined);
    else this.#commit(drafts, done);
  }

  #commit(drafts: readonly DraftRule[], done: PolicyDone): void {
    const context = this.#context;
    const rules = drafts.map(({ metadataAt, ...draft }): TimestampedRule => {
      const timestamp = { ...this.#store.hlc.next(Math.floor(timestampNow(context))), node: context.self };
      return {
        ...draft,
        ...timestamp,
        ...(metadataAt === undefined ? {} : { metadata: metadataAt(timestamp) }),
      };
    });
    this.#storing++;
    this.#store.store(rules, (error) => {
      this.#storing--;
      if (error !== undefined) {
        done(
          new CodedError(error.code, error.outcome === 'none' ? 'fail' : error.outcome, error.message),
          undefined,
        );
        return;
      }
      for (const { prefix, policy } of rules.filter(isPolicyRule)) {
        context.log.write('info', 'policy-changed', { prefix, by: context.self, set: policy !== undefined });
      }
      this.#broadcast.send(rules, done);
    });
  }

  /** Returns the error for a change that cannot be accepted now, if any. */
  #checkAvailable(): CodedError | undefined {
    if (!this.#isOpen()) return notChanged('unavailable', 'this node is starting or stopping');
    if (this.#context.links.isClockSkewed(this.#context.now(), this.#context.wall())) {
      return notChanged('clock-offset', 'the clock of this node differs from most others: use another node');
    }
    const aheadMs = this.#store.hlc.time - timestampNow(this.#context);
    if (aheadMs > this.#context.limits.clockOffsetMaxMs) {
      // A rule has a future timestamp, from a clock that has since gone back. Peers would reject an even
      // later one.
      const message = `a policy's timestamp is ${Math.ceil(aheadMs)} ms ahead of this node's clock, and other nodes would reject a later one: try again in a few seconds`;
      return notChanged('clock-offset', message);
    }
    if (this.#broadcast.pendingCount + this.#storing >= changesMax) {
      return notChanged('overloaded', `${changesMax} policy changes are already in progress on this node`);
    }
    return undefined;
  }
}
