/** Mutants of publish and subscribe: propagation of subscriptions, and keyspace notifications. */

import type { Mutant } from './mutant.ts';

const file = 'src/node/services/pubsub/pubsub-handler.ts';

export const PUBSUB_MUTANTS: readonly Mutant[] = [
  {
    name: 'subscription-answered-early',
    description: 'a subscription is acknowledged before the other nodes know of it',
    patches: [
      {
        file,
        original: 'if (this.#peersUnawareOf(change).length === 0) proceed();',
        mutated: 'if (change >= 0) proceed();',
      },
    ],
  },
  {
    name: 'subscribers-announced-as-one',
    description: 'a member that is not waited for counts as one subscriber',
    patches: [
      {
        file: 'src/wire/pubsub-messages.ts',
        original: 'writer.u32(subscribers);',
        mutated: 'writer.u32(Math.min(subscribers, 1));',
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
        file: 'src/node/services/pubsub/interest.ts',
        original: 'for (const peer of this.unknown) all.getOrInsert(peer, 0);',
        mutated: '',
      },
    ],
  },
  {
    name: 'expiry-reported-by-all',
    description: 'every replica publishes the expiry of a key',
    patches: [
      {
        file: 'src/node/services/events/expiry-backlog.ts',
        original: 'return this.#liveAhead(key).length + (key.isShared ? 0.5 : 0);',
        mutated: 'return 0;',
      },
    ],
  },
  {
    name: 'expiry-dropped-by-timer',
    description: 'a replica that has waited for the first one assumes that the event was published',
    patches: [
      {
        file: 'src/node/services/events/expiry-backlog.ts',
        original: 'if (now - key.waitingSince >= waitMs) this.#enqueue(key);',
        mutated:
          'if (waitMs === 0) this.#enqueue(key);\n        else if (now - key.waitingSince >= waitMs) this.cancel(key.rowKey);',
      },
    ],
  },
  {
    name: 'expiry-backlog-not-shared',
    description: 'a replica that returns is not sent the expired keys whose events are outstanding',
    patches: [
      {
        file: 'src/node/services/events/expiry-backlog.ts',
        original: 'if (this.#keys.size > 0) this.#peers.share(peer, this.#keys.values());',
        mutated: '',
      },
    ],
  },
  {
    name: 'expiry-in-doubt-confirmed',
    description: 'an expired event that may have been lost on its way counts as published',
    patches: [
      {
        file: 'src/node/services/events/key-events.ts',
        original: 'hasArrived &&= error === undefined && !isInDoubt;',
        mutated: 'hasArrived &&= error === undefined;',
      },
    ],
  },
  {
    name: 'failed-write-notifies',
    description: 'a failed write still publishes a keyspace notification',
    patches: [
      {
        file: 'src/node/services/events/key-events.ts',
        original:
          'if (error === undefined && options.isSilent !== true) {\n        this.publish(key, body.kind',
        mutated: 'if (options.isSilent !== true) {\n        this.publish(key, body.kind',
      },
    ],
  },
];
