/** The parts of an origin that its requests use. `Router` creates them. */

import type { GroupChoice } from './group-choice.ts';
import type { Outages } from './outages.ts';
import type { Requests } from './request.ts';

export interface Origin {
  readonly table: Requests;
  readonly choice: GroupChoice;
  readonly outages: Outages;
}
