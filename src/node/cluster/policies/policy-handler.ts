/**
 * The node's entry point for policies. It puts those of the cluster state in force, and holds the requests for keys that move to
 * another path. See docs/internals/policies.md.
 *
 * - `policy-changes.ts` runs the changes of this node's clients, which `policy-edits.ts` validates.
 * - `request-gate.ts` holds requests, and `policy-switch.ts` waits until those of the old path have ended.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { readableText } from '../../../base/quoted-key.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { Policy, PolicyTable } from '../../../policy/policy.ts';
import { FAMILY_POLICY } from '../../../wire/messages.ts';
import { POLICY_SWITCH, POLICY_SWITCHED } from '../../../wire/policy-messages.ts';
import type { PolicyDone } from '../../api/api.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { StateHandler } from '../state/state-handler.ts';
import type { PolicyEdit } from './announcement.ts';
import { type PoliciesContext, shapeOf } from './dependencies.ts';
import type { Policies } from './policies.ts';
import { PolicyChanges } from './policy-changes.ts';
import { checkPolicyChange, editRunTimePolicy } from './policy-edits.ts';
import { PolicySwitch, type SwitchHost } from './policy-switch.ts';
import { RequestGate } from './request-gate.ts';

export class PolicyHandler implements FamilyHandler {
  readonly family: number = FAMILY_POLICY;
  readonly gate: RequestGate;
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #state: StateHandler;
  readonly #switch: PolicySwitch;
  readonly #changes: PolicyChanges;
  /** False until the node has a state. It has served no request under its provisional policies. */
  #hasServed = false;
  /** Monotonic time at which the gate was closed. */
  #closedAt = 0;

  constructor(context: PoliciesContext, policies: Policies, state: StateHandler, host: SwitchHost) {
    this.#context = context;
    this.#policies = policies;
    this.#state = state;
    this.gate = new RequestGate(context, policies);
    this.#switch = new PolicySwitch(context, policies, this.gate, state, host);
    this.#changes = new PolicyChanges(context, policies, state, this.#switch, host.random);
    this.entriesChanged();
  }

  /** Puts the entries of the cluster state in force. */
  entriesChanged(): void {
    const policies = this.#policies;
    const shape = shapeOf(this.#context);
    const { table: before, announced: announcedBefore } = policies;
    policies.use(this.#state.entries);
    const { table, announced } = policies;
    const differsFrom = (other: PolicyTable): boolean =>
      other !== table && MovingKeys.NONE.with(other, table, shape) !== MovingKeys.NONE;
    // A change that was forced past this node, or that another member's former rules have brought, has had no switch that included this node.
    const needsSwitch =
      this.#hasServed &&
      differsFrom(before) &&
      (announcedBefore === undefined || differsFrom(announcedBefore));
    this.#hasServed = this.#state.hasState;
    let { moving } = policies;
    if (needsSwitch) moving = moving.with(before, table, shape);
    if (announced !== undefined && announced !== announcedBefore)
      moving = moving.with(table, announced, shape);
    if (moving === policies.moving) return;
    if (this.gate.isOpen) this.#closedAt = this.#context.now();
    this.gate.close(moving);
    if (!needsSwitch) return;
    this.#switch.distrustOwnRows();
    this.#switch.run(Number.POSITIVE_INFINITY, () => {});
  }

  /** See `NodeApi.setPolicy`. */
  change(prefix: ByteString, policy: Policy | undefined, isForced: boolean, done: PolicyDone): void {
    const { topology, wall, log } = this.#context;
    const rejection = checkPolicyChange(topology, prefix, policy);
    if (rejection !== undefined) {
      done(rejection, undefined);
      return;
    }
    this.#changes.request({
      edit: (entries) => editRunTimePolicy(entries, prefix, policy, Math.floor(wall())),
      isForced,
      done: (error, change) => {
        if (change !== undefined)
          log.write('info', 'policy-changed', {
            prefix: readableText(prefix),
            set: policy !== undefined,
            forced: isForced,
            missed: change.missed.join(' '),
          });
        done(error, change);
      },
    });
  }

  /** Replaces the configured policies, once the files of all members have. */
  changeConfigured(edit: PolicyEdit, done: PolicyDone): void {
    this.#changes.request({ edit: () => edit, isForced: false, done });
  }

  /** Call it after the cluster state has stopped. */
  stop(): void {
    this.#changes.stop();
    this.#switch.stop();
    this.gate.stop();
  }

  /** True if no change is in progress. */
  get isQuiet(): boolean {
    return this.gate.isOpen && this.#changes.isQuiet && this.#switch.isQuiet;
  }

  tick(now: number): void {
    this.gate.tick(now);
    this.#switch.tick(now);
    this.#changes.tick(now);
    this.endIteration();
  }

  /** Call it at the end of each event-loop iteration, before requests are sent. */
  endIteration(): void {
    this.#switch.advance();
    if (!this.gate.isOpen && this.#policies.announced === undefined && !this.#switch.isRunning)
      this.#openGate();
    this.#changes.advance();
  }

  #openGate(): void {
    const { log, now } = this.#context;
    // The switch may have passed over this node, and then has not made it compare its rows.
    this.#switch.distrustOwnRows();
    log.write('info', 'policy-switched', { pauseMs: Math.round(now() - this.#closedAt) });
    this.gate.open();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === POLICY_SWITCH) this.#switch.onQuestion(link, id, reader);
    else if (type === POLICY_SWITCHED) this.#switch.onAnswer(link, id, reader);
    else this.#state.former.message(link, type, reader);
  }
}
