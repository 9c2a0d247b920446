/** Mutants of publish and subscribe: propagation of subscriptions, and keyspace notifications. */

import type { Mutant } from './mutant.ts';

const file = 'src/node/pubsub/pubsub-handler.ts';

export const PUBSUB_MUTANTS: readonly Mutant[] = [
  {
    name: 'subscription-answered-early',
    description: 'a subscription is acknowledged before the other nodes know of it',
    patches: [
      {
        file,
        original: 'if (this.#peersUnawareOf(change).length === 0) begin();',
        mutated: 'if (change >= 0) begin();',
      },
    ],
  },
  {
    name: 'subscriptions-not-resent',
    description: 'subscriptions are not resent to a node that reconnects',
    patches: [
      {
        file,
        original: 'peer.confirmed = -1;\n      this.#announceAll(peer);',
        mutated: 'peer.confirmed = this.#change;',
      },
    ],
  },
  {
    name: 'unknown-subscriptions-skipped',
    description: 'a node whose subscriptions are not yet known receives no messages',
    patches: [
      {
        file: 'src/node/pubsub/interest.ts',
        original: 'for (const peer of this.unknown) all.add(peer);',
        mutated: '',
      },
    ],
  },
  {
    name: 'expiry-reported-by-all',
    description: 'every replica publishes the expiry of a key',
    patches: [
      {
        file: 'src/node/events/expiry-watcher.ts',
        original: '.primary !== context.self',
        mutated: '.primary === undefined',
      },
    ],
  },
  {
    name: 'failed-write-notifies',
    description: 'a failed write still publishes a keyspace notification',
    patches: [
      {
        file: 'src/node/events/key-events.ts',
        original:
          'if (error === undefined && options.isSilent !== true) {\n        this.publish(key, body.kind',
        mutated: 'if (options.isSilent !== true) {\n        this.publish(key, body.kind',
      },
    ],
  },
];
