/**
 * Groups the records of one event-loop iteration, so that they share the messages of one accept phase. Each
 * slot still has its own ballot and log. See "The write path" in docs/internals/consensus.md.
 */

import type { Plan } from '../../coordinator/plan.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import { recordBytes } from '../../replica/consensus-record.ts';
import type { NodeContext } from '../shared/context.ts';
import { AcceptPhase, type Proposal } from './accept-phase.ts';

/** A larger record gains nothing from sharing messages. */
const recordBytesMax = 16 * 1024;
/** Bounds the size of a message, and the work to repeat if one record is rejected. */
const groupRecordsMax = 64;

interface Group {
  readonly plan: Plan;
  readonly proposals: Proposal[];
}

export class ProposalQueue {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #wake: () => void;
  #groups: Group[] = [];

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, records: ConsensusLog, wake: () => void) {
    this.#context = context;
    this.#records = records;
    this.#wake = wake;
  }

  /** Only records with preconditions are grouped. Their slots have three live replicas, and are not being moved. */
  add(proposal: Proposal): void {
    const { leadership, record, preconditions, w } = proposal;
    const { plans, links } = this.#context;
    const plan = plans.of(leadership.slot);
    const isCurrent = leadership.epoch === plan.epoch && !links.hasOlderPeer;
    if (preconditions.length === 0 || !isCurrent || recordBytes(record) > recordBytesMax) {
      this.#start([proposal]);
      return;
    }
    const group = this.#groups.find(
      ({ plan: other, proposals }) =>
        proposals.length < groupRecordsMax && proposals[0]!.w === w && hasSameTargets(plan, other),
    );
    if (group !== undefined) group.proposals.push(proposal);
    else {
      this.#groups.push({ plan, proposals: [proposal] });
      this.#wake();
    }
  }

  endIteration(): void {
    if (this.#groups.length === 0) return;
    const groups = this.#groups;
    this.#groups = [];
    for (const { proposals } of groups) this.#start(proposals);
  }

  #start(proposals: readonly Proposal[]): void {
    new AcceptPhase(this.#context, this.#records, proposals).start();
  }
}

function hasSameTargets(a: Plan, b: Plan): boolean {
  return a === b || (a.epoch === b.epoch && a.targets.every((id) => b.targets.includes(id)));
}
