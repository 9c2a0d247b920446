/** Virtual time and seeded randomness for `GET /v1/top` and `GET /v1/usage`. */

import { Prng } from '../../src/base/prng.ts';
import type { ReportEnvironment } from '../../src/http/reports/environment.ts';

/** Time passes only by sleeping, or by changing `time`. No other member can be reached. */
export function virtualEnvironment(seed = 1): ReportEnvironment & { time: number } {
  const random = new Prng(seed);
  const environment = {
    time: 0,
    now: (): number => environment.time,
    async sleep(milliseconds: number): Promise<void> {
      environment.time += milliseconds;
    },
    random: (): number => random.unit(),
    httpCall: () => Promise.reject(new Error('this test has no other members')),
  };
  return environment;
}
