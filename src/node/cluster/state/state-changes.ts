/**
 * Gets the changes that this node's clients request chosen, and answers them.
 *
 * All waiting changes share one decree. If another decree takes its position, they are computed again from the new state, so each
 * change sees all earlier ones. A change is answered once the live members have stored it, and names the others as missed.
 */

import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { PROTOCOL_VERSION_MIN } from '../../../wire/frame.ts';
import type { EntryChanges } from '../../../wire/state-messages.ts';
import type { MetadataUpdate, PolicyChange, PolicyDone } from '../../api/api.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import type { Proposal } from '../agreement/proposal.ts';
import { drawNonce } from '../agreement/votes.ts';
import { hasWaitedForSlow } from '../peers/slow-waits.ts';
import {
  type Decree,
  decreeIdAt,
  type Entries,
  encodeDecree,
  isSameValue,
  withChanges,
} from './cluster-state.ts';
import type { Founding } from './founding.ts';
import type { StateStore } from './state-store.ts';
import type { StateSync } from './state-sync.ts';

/** Maximum changes in progress on one node. */
const changesMax = 256;
/** Maximum total size of the entries. Every change rewrites them all. */
const entryBytesMax = 4 * 1024 * 1024;
/** How long a chosen change waits for the live members to store it, in milliseconds. */
const acknowledgeMs = 2000;

/**
 * The proposer of a decree learns it first, and would win every following position too. So it pauses for this many milliseconds if
 * another proposer is at work.
 */
const yieldMs = 50;

/** Returns the error for a change that will never take effect. */
export function notChanged(code: ErrorCode, message: string): CodedError {
  return new CodedError(code, 'fail', `${message}; nothing was changed`);
}

interface Change {
  readonly update: MetadataUpdate;
  readonly done: PolicyDone;
  /** Monotonic milliseconds. */
  deadline: number;
  /** The deadline becomes this once another node's decree has displaced the change, because the voters are then at work. */
  readonly lastDeadline: number;
  /** What `update` threw in the latest attempt. It is reported once that decree is chosen, since the state may have been stale. */
  error?: CodedError | undefined;
}

interface Attempt {
  readonly decree: Decree;
  readonly proposal: Proposal;
  /** The changes in the decree that have not been answered. */
  readonly changes: readonly Change[];
}

/** A chosen decree that members have yet to store. */
interface Chosen {
  readonly revision: number;
  readonly changes: readonly Change[];
  /** Monotonic milliseconds. */
  readonly at: number;
}

export interface ChangeDependencies {
  readonly store: StateStore;
  readonly sync: StateSync;
  readonly agreement: Agreement;
  readonly founding: Founding;
  readonly random: Random;
}

export class StateChanges {
  readonly #context: AgreementContext;
  readonly #deps: ChangeDependencies;
  #queue: Change[] = [];
  #attempt: Attempt | undefined = undefined;
  #chosen: Chosen[] = [];
  /** Monotonic time before which nothing is proposed; see `yieldMs`. */
  #proposeAt = 0;
  /** The voters that did not answer the last attempt, for the error message. */
  #awaited: readonly NodeId[] = [];

  constructor(context: AgreementContext, deps: ChangeDependencies) {
    this.#context = context;
    this.#deps = deps;
  }

  get isQuiet(): boolean {
    return this.#queue.length + this.#chosen.length === 0 && this.#attempt === undefined;
  }

  /** `advance` proposes it. */
  submit(update: MetadataUpdate, done: PolicyDone): void {
    const { now, limits, links } = this.#context;
    const timeoutMs = limits.requestTimeoutMs + 4 * links.interSiteRoundTripMs;
    const deadline = now() + timeoutMs;
    if (this.#queue.length < changesMax)
      this.#queue.push({ update, done, deadline, lastDeadline: deadline + timeoutMs });
    else
      done(
        notChanged('overloaded', `${changesMax} changes of the cluster state wait on this node`),
        undefined,
      );
  }

  /** Call it on each tick, and at the end of each iteration. */
  advance(now: number): void {
    if (this.isQuiet) return;
    if (this.#attempt !== undefined) this.#checkAttempt(this.#attempt, now);
    for (const chosen of [...this.#chosen]) this.#checkAcknowledgements(chosen, now);
    if (this.#attempt === undefined && this.#queue.length > 0) this.#processQueue(now);
  }

  /** Answers all changes with what is known of them, because the node stops. */
  stop(): void {
    const attempt = this.#attempt;
    if (attempt !== undefined) this.#checkAttempt(attempt, Number.POSITIVE_INFINITY);
    for (const chosen of [...this.#chosen]) this.#checkAcknowledgements(chosen, Number.POSITIVE_INFINITY);
    for (const { done } of this.#queue.splice(0))
      done(notChanged('unavailable', 'this node is stopping'), undefined);
  }

  #processQueue(now: number): void {
    const { agreement, store, founding } = this.#deps;
    const { links } = this.#context;
    if (store.state === undefined && founding.isBlocked) {
      for (const change of this.#queue.splice(0)) this.#refuseBeforeFounding(change);
      return;
    }
    const isHopeless = !agreement.hasQuorum((id) => !links.isDown(id));
    const { failed = [], waiting = [] } = Object.groupBy(this.#queue, ({ deadline }) =>
      isHopeless || now >= deadline ? 'failed' : 'waiting',
    );
    this.#queue = waiting;
    for (const { done } of failed)
      done(notChanged('quorum-unreachable', agreement.describeMissingVotes(this.#awaited)), undefined);
    const mayPropose = agreement.isCaughtUp && (store.state !== undefined || founding.isPossible);
    if (mayPropose && this.#queue.length > 0 && now >= this.#proposeAt) this.#propose(this.#queue.splice(0));
  }

  /** Applications repeat their CONFIG SET and FUNCTION LOAD at each start. Those that change nothing succeed during an upgrade. */
  #refuseBeforeFounding({ update, done }: Change): void {
    const { founding } = this.#deps;
    const entries = founding.provisionalEntries();
    const result = resultOf(update, entries);
    if (result instanceof CodedError) done(result, undefined);
    else if (isWithoutEffect(result, entries))
      done(
        undefined,
        this.#divideMembers((id) => this.#context.links.isLive(id)),
      );
    else {
      const message =
        'users, policies, functions and settings cannot change until every member has run this release, which is not ' +
        `confirmed for ${founding.waitsFor.join(', ')}: upgrade and start it, or remove it if it will not come back`;
      done(notChanged('unavailable', message), undefined);
    }
  }

  #propose(changes: readonly Change[]): void {
    const { store, sync, agreement, founding, random } = this.#deps;
    const { state } = store;
    let entries = state?.entries ?? founding.firstEntries();
    const all = new Map<string, Uint8Array | undefined>();
    for (const change of changes) {
      const result = resultOf(change.update, entries);
      change.error = result instanceof CodedError ? result : undefined;
      if (result instanceof CodedError) continue;
      entries = withChanges(entries, result);
      for (const [name, value] of result) all.set(name, value);
    }
    const reports = [...this.#context.links.all()].flatMap((link) => sync.reportOf(link) ?? []);
    const { epoch, revision } = agreement.position;
    const isComplete = state === undefined || state.revision < revision;
    const decree: Decree = {
      id: drawNonce(random),
      clusterId: state?.clusterId ?? founding.clusterId(),
      version: state?.version ?? PROTOCOL_VERSION_MIN,
      epoch,
      revision: revision + 1,
      isComplete,
      confirmed: [agreement.votes, ...reports].flatMap(({ memory, run }) =>
        state !== undefined && memory === 'intact' ? [] : run,
      ),
      changes: isComplete ? entries : all,
    };
    const deadline = Math.max(...changes.map((change) => change.deadline));
    this.#attempt = { decree, changes, proposal: agreement.propose(encodeDecree(decree), deadline) };
  }

  #checkAttempt({ decree, proposal, changes }: Attempt, now: number): void {
    const { agreement } = this.#deps;
    const outcome = this.#outcomeOf(decree);
    if (outcome === 'open' && changes.every(({ deadline }) => now < deadline)) return;
    this.#awaited = outcome === 'open' ? proposal.awaited : [];
    this.#attempt = undefined;
    if (outcome === 'open' && proposal.hasSentAccept) {
      // Some voter may have accepted the decree, and the next proposer would then get it chosen. Its other changes cannot be
      // proposed again, since they might take effect twice. They wait for this decree until their own deadlines.
      const waiting = changes.filter(({ deadline }) => now < deadline);
      if (waiting.length > 0) this.#attempt = { decree, proposal, changes: waiting };
      else proposal.isOver = true;
      const message = `${agreement.describeMissingVotes(this.#awaited)}; the change may still take effect`;
      for (const { done, deadline } of changes)
        if (now >= deadline) done(new CodedError('quorum-unreachable', 'unknown', message), undefined);
      return;
    }
    proposal.isOver = true;
    if (outcome !== 'chosen') {
      if (outcome === 'displaced') for (const change of changes) change.deadline = change.lastDeadline;
      this.#queue.unshift(...changes);
      return;
    }
    if (agreement.isContended) this.#proposeAt = now + yieldMs + this.#context.links.interSiteRoundTripMs;
    this.#chosen.push({ revision: decree.revision, changes, at: this.#context.now() });
  }

  /** `displaced`: another decree or an epoch was chosen at its position. `open`: this node does not know. */
  #outcomeOf(decree: Decree): 'chosen' | 'displaced' | 'open' {
    const { topology } = this.#context;
    const { state } = this.#deps.store;
    const id = state === undefined ? undefined : decreeIdAt(state, decree.revision);
    if (id !== undefined) return id === decree.id ? 'chosen' : 'displaced';
    return topology.epoch > decree.epoch && topology.revision < decree.revision ? 'displaced' : 'open';
  }

  #divideMembers(hasChange: (id: NodeId) => boolean): PolicyChange {
    const ids = this.#context.topology.members.map(({ id }) => id);
    return { acknowledged: ids.filter(hasChange), missed: ids.filter((id) => !hasChange(id)) };
  }

  #checkAcknowledgements(chosen: Chosen, now: number): void {
    const { links } = this.#context;
    const { store, sync } = this.#deps;
    const hasStored = (id: NodeId): boolean => {
      const link = links.get(id);
      return ((link === undefined ? store : sync.reportOf(link))?.storedRevision ?? 0) >= chosen.revision;
    };
    const { acknowledged, missed } = this.#divideMembers(hasStored);
    const awaited = missed.filter((id) => links.isLive(id));
    const waitedMs = now - chosen.at;
    if (
      awaited.length > 0 &&
      waitedMs < acknowledgeMs &&
      !hasWaitedForSlow(links, awaited, waitedMs, 'patient')
    )
      return;
    this.#chosen = this.#chosen.filter((other) => other !== chosen);
    for (const { done, error } of chosen.changes)
      done(error, error === undefined ? { acknowledged, missed } : undefined);
  }
}

/** Runs an update, and checks its result against the size limit. */
function resultOf(update: MetadataUpdate, entries: Entries): EntryChanges | CodedError {
  try {
    const changes = update(entries);
    const bytes = sizeOf(withChanges(entries, changes));
    if (bytes <= entryBytesMax || bytes <= sizeOf(entries)) return changes;
    return notChanged(
      'invalid',
      `users, functions and policies would take ${bytes} bytes, and the limit is ${entryBytesMax}`,
    );
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return error;
  }
}

function sizeOf(entries: Entries): number {
  let bytes = 0;
  for (const [name, value] of entries) bytes += name.length + value.length;
  return bytes;
}

function isWithoutEffect(changes: EntryChanges, entries: Entries): boolean {
  return [...changes].every(([name, value]) => isSameValue(value, entries.get(name)));
}
