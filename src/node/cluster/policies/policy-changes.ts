/**
 * Runs this node's changes of policy, one at a time. See "Changing the path of a key" in docs/internals/policies.md.
 *
 * A change that moves no key is one decree. Any other takes three steps:
 *
 * 1. A decree announces it (`announcement.ts`). Every member stores that, and holds the requests for the moving keys.
 * 2. This node runs the switch (`policy-switch.ts`), after which nothing of their old path is in flight.
 * 3. A second decree removes the announcement, and makes the change.
 *
 * A member that is cut off after step 2 goes on holding those keys, even if it restarts, so it never uses the old path again. If one is
 * cut off earlier, the second decree only removes the announcement, unless the change is forced.
 */

import type { CodedError } from '../../../base/errors.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { EntryChanges } from '../../../wire/state-messages.ts';
import type { PolicyDone } from '../../api/api.ts';
import { drawNonce } from '../agreement/votes.ts';
import type { Entries } from '../state/cluster-state.ts';
import { notChanged } from '../state/state-changes.ts';
import type { StateHandler } from '../state/state-handler.ts';
import { ANNOUNCEMENT_ENTRY, announcementIn, encodeAnnouncement, type PolicyEdit } from './announcement.ts';
import { type PoliciesContext, shapeOf } from './dependencies.ts';
import { checkNoKeyEntersFeed, feedSettingIn } from './feed-setting.ts';
import type { Policies } from './policies.ts';
import type { PolicySwitch } from './policy-switch.ts';

/** Maximum changes in progress on one node. */
const changesMax = 64;
/** How long a change waits for earlier ones, in milliseconds. */
const waitMs = 10_000;
/** How long it waits for a member that is neither live nor marked down, and so may be just restarting. */
const reconnectMs = 2000;
/** How long its switch may take. The failure detector needs about half of that to mark a member down. */
const switchMs = 8000;
/** Any node removes an announcement that is older, because its coordinator has evidently failed to. */
const announcementMs = 20_000;
const withdrawAgainMs = 1000;

export interface PolicyChangeRequest {
  /** Computes the change from the latest state. @throws CodedError */
  readonly edit: (entries: Entries) => PolicyEdit;
  readonly isForced: boolean;
  readonly done: PolicyDone;
}

interface Change extends PolicyChangeRequest {
  /** That of its announcement. */
  readonly id: number;
  /** Monotonic milliseconds. */
  readonly requestedAt: number;
}

export class PolicyChanges {
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #state: StateHandler;
  readonly #switch: PolicySwitch;
  readonly #random: Random;
  readonly #queue: Change[] = [];
  #current: Change | undefined = undefined;
  /** The announcement in the state, and since when this node has seen it. */
  #seen: { readonly id: number; readonly at: number } | undefined = undefined;
  #withdrawAt = 0;

  constructor(
    context: PoliciesContext,
    policies: Policies,
    state: StateHandler,
    policySwitch: PolicySwitch,
    random: Random,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#state = state;
    this.#switch = policySwitch;
    this.#random = random;
  }

  get isQuiet(): boolean {
    return this.#current === undefined && this.#queue.length === 0;
  }

  request(request: PolicyChangeRequest): void {
    if (this.#queue.length >= changesMax) {
      request.done(
        notChanged('overloaded', `${changesMax} policy changes are already in progress on this node`),
        undefined,
      );
      return;
    }
    this.#queue.push({ ...request, id: drawNonce(this.#random), requestedAt: this.#context.now() });
    this.advance();
  }

  /** Begins the next change, unless one is in progress on any node. */
  advance(): void {
    const [change] = this.#queue;
    if (change === undefined || this.#current !== undefined || this.#policies.announced !== undefined) return;
    const { links, now } = this.#context;
    const isReconnecting = [...links.all()].some(({ live, member }) => !live && !links.isDown(member.id));
    if (isReconnecting && !change.isForced && now() - change.requestedAt < reconnectMs) return;
    this.#queue.shift();
    this.#begin(change);
  }

  tick(now: number): void {
    while (now - (this.#queue[0]?.requestedAt ?? now) >= waitMs)
      this.#queue
        .shift()!
        .done(notChanged('deadline-exceeded', 'another change of policy is still in progress'), undefined);
    this.#withdrawAbandoned(now);
  }

  stop(): void {
    for (const { done } of this.#queue.splice(0))
      done(notChanged('unavailable', 'this node is stopping'), undefined);
  }

  #begin(change: Change): void {
    this.#current = change;
    let step: 'wait' | 'made' | 'announced' = 'wait';
    const update = (entries: Entries): EntryChanges => {
      step = 'wait';
      if (entries.has(ANNOUNCEMENT_ENTRY)) return new Map();
      const edit = change.edit(entries);
      const [before, after] = [this.#policies.tableOf(entries), this.#policies.tableOf(entries, edit)];
      checkNoKeyEntersFeed(feedSettingIn(entries), before, after);
      step =
        MovingKeys.NONE.with(before, after, shapeOf(this.#context)) === MovingKeys.NONE
          ? 'made'
          : 'announced';
      if (step === 'made') return new Map([[edit.entry, edit.value]]);
      const unreachable = [...this.#context.links.all()].flatMap(({ live, member }) =>
        live ? [] : member.id,
      );
      if (unreachable.length > 0 && !change.isForced) throw cannotTell(unreachable);
      return new Map([
        [ANNOUNCEMENT_ENTRY, encodeAnnouncement({ ...edit, id: change.id, coordinator: this.#context.self })],
      ]);
    };
    this.#state.change(update, (error, result) => {
      if (result === undefined || step === 'made') this.#finish(change, error, result);
      else if (step === 'announced') this.#runSwitch(change, result.missed);
      else {
        this.#current = undefined;
        this.#queue.unshift(change);
      }
    });
  }

  /** @param missed the members that have not stored the announcement */
  #runSwitch(change: Change, missed: readonly NodeId[]): void {
    if (missed.length > 0 && !change.isForced) {
      this.#conclude(change, cannotTell(missed));
      return;
    }
    const deadline = this.#context.now() + switchMs + 8 * this.#context.interSiteRoundTripMs;
    this.#switch.run(deadline, (outcome) => {
      if (outcome.kind === 'unfinished')
        this.#conclude(
          change,
          notChanged(
            'deadline-exceeded',
            `the keys could not move in time, because of ${outcome.waitsFor}: try again`,
          ),
        );
      else
        this.#conclude(
          change,
          outcome.missed.length > 0 && !change.isForced ? cannotTell(outcome.missed) : undefined,
        );
    });
  }

  /** Removes the announcement, and makes the change unless there is a reason not to. */
  #conclude(change: Change, refusal: CodedError | undefined): void {
    const update = (entries: Entries): EntryChanges => {
      const announcement = announcementIn(entries);
      if (announcement?.id !== change.id)
        throw notChanged('deadline-exceeded', 'another node gave up waiting for this change: try again');
      const changes = new Map<string, Uint8Array | undefined>([[ANNOUNCEMENT_ENTRY, undefined]]);
      return refusal === undefined ? changes.set(announcement.entry, announcement.value) : changes;
    };
    this.#state.change(update, (error, result) =>
      this.#finish(change, refusal ?? error, refusal === undefined ? result : undefined),
    );
  }

  #finish({ done }: Change, ...answer: Parameters<PolicyDone>): void {
    this.#current = undefined;
    done(...answer);
    this.advance();
  }

  /** Ends the pause of keys whose coordinator has failed. That is always safe, because the coordinator's second decree checks for it. */
  #withdrawAbandoned(now: number): void {
    const { self, links } = this.#context;
    const announcement = announcementIn(this.#state.entries);
    if (announcement === undefined || announcement.id === this.#current?.id || now < this.#withdrawAt) return;
    const { id, coordinator } = announcement;
    if (this.#seen?.id !== id) this.#seen = { id, at: now };
    if (coordinator !== self && links.isLive(coordinator) && now - this.#seen.at < announcementMs) return;
    this.#withdrawAt = Number.POSITIVE_INFINITY;
    this.#state.change(
      (entries) => new Map(announcementIn(entries)?.id === id ? [[ANNOUNCEMENT_ENTRY, undefined]] : []),
      () => {
        this.#withdrawAt = this.#context.now() + withdrawAgainMs;
      },
    );
  }
}

function cannotTell(members: readonly NodeId[]): CodedError {
  return notChanged(
    'quorum-unreachable',
    `this change moves keys to another path or makes them stricter, and ${members.join(', ')} cannot be told. A member that is only ` +
      'cut off would go on under the old policy, and updates could be lost: start it, or force the change with FORCE or --force',
  );
}
