/** Bugs of publish and subscribe: who learns which subscriptions, and when, and who tells of keys. */

import type { PlantedBug } from './mutant.ts';

const file = 'src/node/pubsub/pubsub-handler.ts';

export const PUBSUB_BUGS: readonly PlantedBug[] = [
  {
    name: 'subscription-answered-early',
    bug: 'a subscription is answered before the other nodes know of it',
    patches: [
      { file, sound: 'if (this.#confirmed() >= change) begin();', broken: 'if (change >= 0) begin();' },
    ],
  },
  {
    name: 'interest-told-once',
    bug: 'a node that comes back is not told what is subscribed to',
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
    bug: 'a node that did not tell yet what it wants gets nothing',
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
    bug: 'each replica says that a key expired',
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
    bug: 'the event of a write is told though it came to nothing',
    patches: [
      {
        file: 'src/node/events/key-events.ts',
        sound: 'if (error === undefined && options.isSilent !== true) {\n        this.tell(key, body.kind',
        broken: 'if (options.isSilent !== true) {\n        this.tell(key, body.kind',
      },
    ],
  },
];
