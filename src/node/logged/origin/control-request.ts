/**
 * A `Control` request, which this node sends to the leader of one group on its own behalf: for a loan, a delivery, a flush or a
 * WAIT. Such a request means nothing to another group, so it never leaves its log. Without a majority, it fails.
 */

import { BYTES_EMPTY, bytesOf } from '../../../base/bytes.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { UpdateDone } from '../../api/api.ts';
import { type Operation, updateOperation } from '../../execution/operation.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Control, ControlOptions } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Origin } from './origin.ts';
import { noMajorityError, type Outages } from './outages.ts';
import { LogRequest } from './request.ts';

export class ControlRequest extends LogRequest {
  readonly #outages: Outages;

  constructor(
    { table, outages }: Origin,
    group: Group,
    control: Control,
    options: ControlOptions,
    done: UpdateDone,
  ) {
    super(table, table.environment.lane('cluster'), controlOperation(control, options.rows), options, done);
    this.#outages = outages;
    this.group = group;
    this.mode = this.operation.isReadOnly ? 'read' : 'logged';
  }

  dispatch(): void {
    const { context, layout } = this.table.environment;
    const now = context.now();
    if (!this.isDue(now)) return;
    if (this.deadline === Number.POSITIVE_INFINITY) this.startTimeout(now);
    this.group = layout.groups.get(this.group!.id);
    if (this.group === undefined) this.finish(noMajorityError(this, undefined));
    else this.enterStream(this.group, now);
  }

  /** A leader returns a control request if too few members can store the entry that its reply depends on. */
  protected onReturned(reason: ReturnReason | undefined): void {
    this.countReturn(reason);
    this.reroute();
  }

  checkOutage(now: number): void {
    if (this.needsReceipt) return;
    const outage = this.#outages.find(this, [this.group!], now);
    if (this.#outages.decide(this, 'log-only', outage, now) === 'wait') this.#outages.wait(this, now);
    else this.finish(noMajorityError(this, outage?.group));
  }

  expire(now: number): void {
    this.#outages.expire(this, now);
  }
}

const controlPolicy: Policy = { r: 1, w: 1, strict: true };

/** Only `pause`, `resume` and `flush` count as writes and get a receipt. A leader may execute the other requests more than once. */
export function controlOperation(control: Control, rows: Uint8Array = BYTES_EMPTY): Operation {
  const { type } = control;
  const isReadOnly = type !== 'pause' && type !== 'resume' && type !== 'flush';
  const args = [bytesOf(JSON.stringify(control)), rows];
  return { ...updateOperation('', controlPolicy, type, args, { isReadOnly }), kind: 'control' };
}
