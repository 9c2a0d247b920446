/** A row of the broad benchmark: one kind of request, which runs on each system in turn. */

import type { Space } from '../../client/index.ts';
import type { Installation } from '../backup/steps.ts';
import type { LoadGenerator } from '../load/load-generator.ts';
import type { System, SystemName } from '../systems/system.ts';
import type { Dataset } from './datasets.ts';

export interface Figures {
  readonly perSecond: number;
  /** CPU time for each request, of all processes of the system, until their background work has ended. */
  readonly cpuUs: number;
  readonly p99Ms?: number;
}

/** One run of a row on a system. */
export interface Trial {
  readonly system: System;
  readonly load: LoadGenerator;
  readonly installation: Installation;
  /** The node inside this process, if the system has one. */
  readonly embedded: Space<string> | undefined;
  /** Unmeasured load, which the measured time follows without a break. */
  readonly leadMs: number;
  readonly measureMs: number;
  readonly seed: number;
}

/**
 * The rows of a stage are all warmed up before the first is measured, so that V8 has compiled the same code for each.
 * `core` and `rest` share their servers. `transfer` starts its own clusters of Dure.
 */
export type Stage = 'core' | 'rest' | 'transfer' | 'embedded' | 'interval';

export interface Row {
  readonly name: string;
  readonly family: string;
  readonly stage: Stage;
  readonly data: Dataset | undefined;
  /** A factor for the row's duration. */
  readonly length: number;
  /** The stores that Dure is compared with. */
  readonly against: readonly SystemName[];
  /** The row is part of the table of throughputs. */
  readonly isHeadline: boolean;
  /** @throws if a reply is an error, or is not of the expected kind */
  readonly run: (trial: Trial) => Promise<Figures>;
}

export const isDure = ({ name }: Pick<System, 'name'>): boolean => name === 'dure' || name === 'before';
