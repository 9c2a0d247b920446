/** The entry point for the key requests of one lane. Each is admitted here, and `path-choice.ts` then chooses how it runs. */

import type { LeaderlessPath } from '../leaderless/leaderless-path.ts';
import type { RequestLane } from './dependencies.ts';
import type { PathChoice } from './path-choice.ts';
import { Reads } from './reads.ts';
import { Updates } from './updates.ts';
import { Writes } from './writes.ts';

export class Requests {
  readonly reads: Reads;
  readonly writes: Writes;
  readonly updates: Updates;

  constructor(lane: RequestLane, paths: PathChoice, leaderless: LeaderlessPath) {
    this.writes = new Writes(lane, paths, leaderless.writes);
    this.updates = new Updates(lane, paths, leaderless.updates);
    this.reads = new Reads(lane, paths, leaderless.reads, this.updates);
  }
}
