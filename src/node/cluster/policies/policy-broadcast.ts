/**
 * Sends a stored change to every live member, and collects the acknowledgements.
 *
 * Unavailable members are not waited for, and slow ones not for long. The change succeeds without them and reports them as
 * missed; they receive it at a later comparison of digests (`policy-sync.ts`).
 */

import type { TimestampedRule } from '../../../policy/policy-document.ts';
import { isScript } from '../../../policy/policy-document.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { writePolicyChange } from '../../../wire/policy-messages.ts';
import type { PolicyDone } from '../../api/api.ts';
import { hasWaitedForSlow } from '../peers/slow-waits.ts';
import type { PoliciesContext } from './dependencies.ts';

/** How long to wait for live members, each of which makes one small write. */
const acknowledgeMs = 2000;

/** A change that is stored locally and awaits acknowledgements. */
interface PendingChange {
  readonly waiting: Set<NodeId>;
  readonly acknowledged: NodeId[];
  readonly missed: NodeId[];
  readonly sentAt: number;
  /** Brief for scripts, which a node fetches when it needs them. */
  readonly patience: 'brief' | 'patient';
  readonly done: PolicyDone;
}

export class PolicyBroadcast {
  readonly #context: PoliciesContext;
  readonly #isOpen: () => boolean;
  readonly #pending: Map<number, PendingChange> = new Map();
  #id = 0;

  /** @param isOpen returns false while the node starts or stops; every peer then counts as missed */
  constructor(context: PoliciesContext, isOpen: () => boolean) {
    this.#context = context;
    this.#isOpen = isOpen;
  }

  /** The number of changes that await acknowledgements. */
  get pendingCount(): number {
    return this.#pending.size;
  }

  /** Sends rules to the live members. Calls `done` once each has replied or is no longer waited for. */
  send(rules: readonly TimestampedRule[], done: PolicyDone): void {
    const { self, links, now } = this.#context;
    this.#id = (this.#id + 1) >>> 0;
    const pending: PendingChange = {
      waiting: new Set(),
      acknowledged: [self],
      missed: [],
      sentAt: now(),
      patience: rules.length > 0 && rules.every(isScript) ? 'brief' : 'patient',
      done,
    };
    for (const link of links.all()) {
      const { id } = link.member;
      const writer = link.live && this.#isOpen() ? links.writer(link) : undefined;
      if (writer === undefined) {
        pending.missed.push(id);
        continue;
      }
      writePolicyChange(writer, this.#id, ...rules);
      pending.waiting.add(id);
    }
    this.#pending.set(this.#id, pending);
    this.#settle(this.#id, pending);
  }

  /** Records a member's reply to a change, or that none will come. */
  answered(id: number, member: NodeId, isStored: boolean): void {
    const pending = this.#pending.get(id);
    if (pending?.waiting.delete(member) !== true) return;
    (isStored ? pending.acknowledged : pending.missed).push(member);
    this.#settle(id, pending);
  }

  /** Stops waiting for a member that is no longer live. */
  memberLost(member: NodeId): void {
    for (const id of [...this.#pending.keys()]) this.answered(id, member, false);
  }

  tick(now: number): void {
    for (const [id, pending] of this.#pending) {
      const { waiting, sentAt, patience } = pending;
      const waitedMs = now - sentAt;
      if (waitedMs < acknowledgeMs && !hasWaitedForSlow(this.#context.links, waiting, waitedMs, patience))
        continue;
      pending.missed.push(...pending.waiting);
      this.#finish(id, pending);
    }
  }

  /** Completes the changes in flight with the acknowledgements received so far. */
  stop(): void {
    for (const [id, pending] of this.#pending) {
      pending.missed.push(...pending.waiting);
      this.#finish(id, pending);
    }
  }

  #settle(id: number, pending: PendingChange): void {
    if (pending.waiting.size === 0) this.#finish(id, pending);
  }

  #finish(id: number, { acknowledged, missed, done }: PendingChange): void {
    this.#pending.delete(id);
    done(undefined, { acknowledged: acknowledged.sort(), missed: missed.sort() });
  }
}
