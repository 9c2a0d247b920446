/** Mutants of publish and subscribe: propagation of subscriptions, and keyspace notifications. */

import type { PlantedBug } from './mutant.ts';

const file = 'src/node/pubsub/pubsub-handler.ts';

export const PUBSUB_BUGS: readonly PlantedBug[] = [
  {
    name: 'subscription-answered-early',
    bug: 'a subscription is acknowledged before the other nodes know of it',
    patches: [
      { file, sound: 'if (this.#confirmed() >= change) begin();', broken: 'if (change >= 0) begin();' },
    ],
  },
  {
    name: 'interest-told-once',
    bug: 'subscriptions are not resent to a node that reconnects',
    patches: [
      {
        file,
        sound: 'peer.confirmed = -1;\n      this.#tellAll(peer);',
        broken: 'peer.confirmed = this.#change;',
      },
    ],
  },
  {
    name: 'stranger-wants-nothing',
    bug: 'a node whose subscriptions are not yet known receives no messages',
    patches: [
      {
        file: 'src/node/pubsub/interest.ts',
        sound: 'for (const peer of this.unknown) all.add(peer);',
        broken: '',
      },
    ],
  },
  {
    name: 'expiry-told-by-all',
    bug: 'every replica publishes the expiry of a key',
    patches: [
      {
        file: 'src/node/events/expiry-watch.ts',
        sound: '.primary !== context.self',
        broken: '.primary === undefined',
      },
    ],
  },
  {
    name: 'event-of-failure',
    bug: 'a failed write still publishes a keyspace notification',
    patches: [
      {
        file: 'src/node/events/key-events.ts',
        sound: 'if (error === undefined && options.isSilent !== true) {\n        this.tell(key, body.kind',
        broken: 'if (options.isSilent !== true) {\n        this.tell(key, body.kind',
      },
    ],
  },
];
