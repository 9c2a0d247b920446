/** A client that subscribes to keyspace notifications at one node, and reconnects when that node restarts. */

import { byteString } from '../../src/base/bytes.ts';
import type { Cluster } from '../world/cluster.ts';
import { sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';

/** An `expired` event. */
export interface ExpiryEvent {
  readonly key: string;
  readonly at: Micros;
}

const reconnectUs = 100_000;

/** @returns the `expired` events that it received; the list grows during the run */
export function subscribe(schedule: Schedule, cluster: Cluster, index: number): readonly ExpiryEvent[] {
  const events: ExpiryEvent[] = [];
  const push = (message: Uint8Array): void => {
    const [channel, , key] = byteString(message).split('\r\n').slice(-4);
    if (channel === '__keyevent@0__:expired') events.push({ key: key!, at: schedule.now });
  };
  const machine = cluster.machines[index]!;
  let incarnation = 0;
  const connect = (): void => {
    schedule.after(reconnectUs, connect);
    if (!machine.ready || machine.incarnation === incarnation) return;
    incarnation = machine.incarnation;
    const commands = [['PSUBSCRIBE', '__key*']];
    cluster.input(machine, (node) => sendPipeline(node, [{ commands, done: () => {} }], { push }));
  };
  connect();
  return events;
}
