/**
 * A fact that this node advertises to its peers, by subscribing to an internal topic that spells it out. Nothing is published to
 * such a topic: subscriptions already reach every peer, are sent again after a reconnect, and end with their node.
 */

import type { NodeApi } from '../../node/api/api.ts';
import { type Subscriber, TOPIC_NODES } from '../../node/api/pubsub.ts';

export class Advertisement implements Subscriber {
  /** True once every live peer knows the fact, and this node knows all that they had advertised by then. */
  isConfirmed = false;
  #isWithdrawn = false;
  #waiting: (() => void)[] = [];
  readonly #node: Pick<NodeApi, 'pubsub'>;
  readonly #topic: string;

  constructor(node: Pick<NodeApi, 'pubsub'>, topic: string) {
    this.#node = node;
    this.#topic = topic;
    // If the subscription table is full, the peers do not learn the fact, but this node still acts on it.
    node.pubsub.subscribe(TOPIC_NODES, [topic], this, () => {
      this.isConfirmed = true;
      if (this.#isWithdrawn) this.withdraw();
      for (const then of this.#waiting.splice(0)) then();
    });
  }

  take(): void {}

  whenConfirmed(then: () => void): void {
    if (this.isConfirmed) then();
    else this.#waiting.push(then);
  }

  withdraw(): void {
    this.#isWithdrawn = true;
    if (this.isConfirmed) this.#node.pubsub.unsubscribe(TOPIC_NODES, [this.#topic], this);
  }
}
