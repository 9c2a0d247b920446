/**
 * Subscribers come and go at one node, and after each reply a PUBLISH at another must count them exactly.
 *
 * A round has its own channel, and is judged while its two nodes consider each other live. It ends at a step that takes
 * so long that the subscribers' node may have stopped waiting for a slow publisher's node.
 */

import { BYTES_EMPTY } from '../../src/base/bytes.ts';
import { TOPIC_CHANNEL, TOPIC_PATTERN } from '../../src/node/api/pubsub.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { Finding } from '../oracles/oracle.ts';
import type { Plan } from '../plans/plan-types.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import type { Schedule } from '../world/schedule.ts';

const roundsEveryUs = 400_000;
/** A little less than `SLOW_WAIT_MS.patient`. */
const stepUsMax = 900_000;
/** The subscriptions of a round. They begin in this order, and then end in it. */
const kinds = [TOPIC_CHANNEL, TOPIC_CHANNEL, TOPIC_PATTERN] as const;

export function hasSubscriberCounts({ notifications, liveness }: Plan): boolean {
  return (notifications ?? liveness) !== undefined;
}

export class SubscriberCounts {
  readonly findings: Finding[] = [];
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #coverage: Coverage;
  #isEnded = false;

  constructor(schedule: Schedule, cluster: Cluster, coverage: Coverage) {
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#coverage = coverage;
  }

  begin(round = 0): void {
    if (this.#isEnded) return;
    this.#schedule.after(roundsEveryUs, () => this.begin(round + 1));
    const machines = this.#cluster.present.filter(({ ready }) => ready);
    const { length } = machines;
    if (length < 2) return;
    const distance = 1 + (Math.floor(round / length) % (length - 1));
    this.#round(`count${round}`, machines[round % length]!, machines[(round + distance) % length]!);
  }

  end(): void {
    this.#isEnded = true;
  }

  #round(channel: string, home: Machine, publisher: Machine): void {
    const views = [viewOf(home, publisher), viewOf(publisher, home)];
    const isJudged = (): boolean => !this.#isEnded && views.every((isUnchanged) => isUnchanged());
    const subscriptions = kinds.map((kind) => ({ kind, subscriber: { take: () => {} } }));

    const change = (step: number): void =>
      this.#cluster.input(home, ({ pubsub }) => {
        if (!isJudged()) return;
        const { kind, subscriber } = subscriptions[step % kinds.length]!;
        const since = this.#schedule.now;
        const done = (): void => {
          if (this.#schedule.now - since < stepUsMax) this.#schedule.after(0, () => publish(step));
        };
        if (step < kinds.length) pubsub.subscribe(kind, [channel], subscriber, done);
        else pubsub.unsubscribe(kind, [channel], subscriber, done);
      });

    const publish = (step: number): void =>
      this.#cluster.input(publisher, ({ pubsub }) => {
        if (!isJudged()) return;
        const expected = step < kinds.length ? step + 1 : 2 * kinds.length - step - 1;
        pubsub.publish(TOPIC_CHANNEL, channel, BYTES_EMPTY, (error, receivers) => {
          if (error !== undefined) return;
          this.#coverage.tally('counts of PUBLISH');
          if (receivers !== expected) {
            const text = `PUBLISH ${channel} at ${publisher.id} counted ${receivers} of the ${expected} subscriptions at ${home.id}`;
            this.findings.push({ oracle: 'subscribers', text });
          } else if (expected > 0) this.#schedule.after(0, () => change(step + 1));
        });
      });

    change(0);
  }
}

/** Returns a test of whether a machine's process has considered another live from now on, without interruption. */
function viewOf(machine: Machine, other: Machine): () => boolean {
  const node = machine.node!;
  const { viewChanges } = node.pubsub;
  const isLive = node.members().some(({ id, live }) => id === other.id && live);
  return () => isLive && machine.node === node && node.pubsub.viewChanges === viewChanges;
}
