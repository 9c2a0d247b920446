/** The time, randomness and network of the reports, which tests replace. */

import { setTimeout as delay } from 'node:timers/promises';
import { httpCall } from '../client/http-call.ts';

export interface ReportEnvironment {
  /** Monotonic time in milliseconds. */
  now(): number;
  /** Resolves after the time, or as soon as the signal aborts. */
  sleep(milliseconds: number, signal: AbortSignal): Promise<void>;
  /** From 0 to below 1. */
  random(): number;
  readonly httpCall: typeof httpCall;
}

export const REAL_ENVIRONMENT: ReportEnvironment = {
  now: () => performance.now(),
  sleep: (milliseconds, signal) => delay(milliseconds, undefined, { signal }).catch(() => {}),
  random: () => Math.random(),
  httpCall,
};
