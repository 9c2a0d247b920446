/** Connects a site lane with the other sites: chooses the site of each request, and sends and receives relays. */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import { FAMILY_SITES } from '../../../wire/messages.ts';
import { MISSED, RELAY, readRelay } from '../../../wire/site-messages.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { SitePlans } from '../../cluster/sites/site-plans.ts';
import type { Sites } from '../../cluster/sites/sites.ts';
import type { QuorumLane } from '../quorum/dependencies.ts';
import type { RelayContext } from './dependencies.ts';
import { type CompareLater, MissedRows } from './missed-rows.ts';
import { receiveRelay } from './relay-receiver.ts';
import { RelaySender } from './relay-sender.ts';

export interface SiteDependencies {
  readonly context: RelayContext;
  readonly siteLane: () => QuorumLane;
  readonly policies: Policies;
  readonly compareLater: CompareLater;
  readonly wake: () => void;
}

export class SiteHandler implements FamilyHandler, Sites {
  readonly family: number = FAMILY_SITES;
  readonly plans: SitePlans;
  readonly missed: MissedRows;
  readonly sender: RelaySender;
  readonly #siteLane: () => QuorumLane;

  constructor({ context, siteLane, policies, compareLater, wake }: SiteDependencies) {
    this.#siteLane = siteLane;
    this.plans = new SitePlans(context, policies);
    this.missed = new MissedRows(context, compareLater);
    this.sender = new RelaySender(context, this.plans, this.missed, wake);
  }

  get hasOthers(): boolean {
    return this.plans.others.size > 0;
  }

  relay(rowKey: RowKey, row: Row): void {
    this.sender.add(rowKey, row);
  }

  /** Returns the timestamp time of the oldest row that is on its way to a site, or missed it; Infinity for none. */
  oldestUndelivered(site: string): number {
    return Math.min(this.sender.oldestUnanswered(site), this.missed.oldest(site));
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === RELAY) receiveRelay(this.#siteLane(), link, id, readRelay(reader));
    else if (type === MISSED) this.missed.onMissed(reader);
    else throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  }

  tick(now: number): void {
    this.missed.tick(now);
  }
}
