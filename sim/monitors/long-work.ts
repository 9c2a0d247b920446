/**
 * Records when a node was busy with long work, for which requests may wait beyond their timeout. See "Long commands" in
 * docs/internals/requests.md. It observes the work itself, and not the extensions of deadlines that the nodes derive from it.
 */

import { Node } from '../../src/node/node.ts';
import type { RangeQuery } from '../../src/ports/storage.ts';
import { isHeadKey, isRowKey } from '../../src/rows/key.ts';
import type { Cluster, SimulatedNode } from '../world/cluster.ts';
import type { Micros, Schedule } from '../world/schedule.ts';

/**
 * Returns a growing list of the times at which a disk was asked for a page of a collection's parts, or a process had an
 * unfinished command at one of its ticks. A command that is done between two ticks delays nothing. Call it before any node starts.
 */
export function watchLongWork(schedule: Schedule, cluster: Cluster): readonly Micros[] {
  const times: Micros[] = [];
  const unfinished: WeakMap<SimulatedNode, { count: number }> = new WeakMap();
  cluster.tickListeners.push((_, node) => {
    if ((unfinished.get(node)?.count ?? 0) > 0) times.push(schedule.now);
  });
  cluster.startListeners.push((machine, node) => {
    if (!(node instanceof Node)) return;
    const storage = machine.storage!;
    const range = storage.range.bind(storage);
    storage.range = (query, done) => {
      if (isOfParts(query)) times.push(schedule.now);
      range(query, done);
    };
    const commands = unfinished.getOrInsert(node, { count: 0 });
    const { steps } = node.groups.environment.lane('cluster').node;
    const finish = steps.finish.bind(steps);
    steps.finish = (work, wait, done) => {
      commands.count++;
      finish(work, wait, (thrown, result) => {
        commands.count--;
        done(thrown, result);
      });
    };
  });
  return times;
}

/** Returns true if a range lies within one series of parts. */
function isOfParts({ from, to }: RangeQuery): boolean {
  return to.endsWith('\xff') && from.startsWith(to.slice(0, -1)) && isRowKey(to) && !isHeadKey(to);
}
