/** The leader dies at each step of a command. The client gets the true reply, and the command runs once. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, deliverOne } from '../../../support/pumped-faults.ts';
import { elect, leaderOf } from '../../../support/pumped-logs.ts';

interface Case {
  /** `@` stands for a hash tag. */
  readonly given?: string;
  readonly commands: readonly (string | readonly string[])[];
  readonly reply: string;
  /** A command that shows the effect, and its reply. */
  readonly effect: readonly [string, string];
  readonly messages?: number;
}

const script = "redis.call('PUBLISH', 'news', 'hello') return redis.call('INCR', KEYS[1])";

const cases: Readonly<Record<string, Case>> = {
  INCR: { given: 'SET @a 5', commands: ['INCR @a'], reply: ':6|', effect: ['GET @a', '$1|6|'] },
  LPOP: { given: 'RPUSH @a x y z', commands: ['LPOP @a'], reply: '$1|x|', effect: ['LLEN @a', ':2|'] },
  'SET NX': { commands: ['SET @a x NX'], reply: '+OK|', effect: ['GET @a', '$1|x|'] },
  'a transaction': {
    commands: ['MULTI', 'INCR @a', 'HINCRBY @b f 2', 'EXEC'],
    reply: '*2|:1|:2|',
    effect: ['HGET @b f', '$1|2|'],
  },
  'a script that publishes': {
    commands: [['EVAL', script, '1', '@a']],
    reply: ':1|',
    effect: ['GET @a', '$1|1|'],
    messages: 1,
  },
};

for (const [policy, origin, role] of [
  ['PA/EC', 'n3', 'the next leader'],
  ['PA/EC', 'n4', 'not a replica'],
  ['PC/EC', 'n2', 'a follower'],
] as const) {
  describe(`under ${policy}, with an origin that is ${role}, a leader crash at any step leaves exactly one execution of`, () => {
    for (const [name, { given, commands, reply, effect, messages = 0 }] of Object.entries(cases)) {
      it(name, () => {
        const cluster = new CommandCluster({ nodes: 4, policy, durability: 'interval' });
        const tag = `{${cluster.keyOf('n1', 'n2', 'n3')}}`;
        const client = cluster.client(origin);
        const subscriber = cluster.client('n3');
        subscriber.ask('SUBSCRIBE news');
        let frames = 0;
        for (let isAnswered = false; !isAnswered; frames++) {
          const argsOf = (command: string | readonly string[]): string[] =>
            (typeof command === 'string' ? command.split(' ') : command).map((arg) =>
              arg.replace('@', `${tag}${frames}`),
            );
          const ask = (command: string): string => client.askAndWait(argsOf(command));
          elect(cluster, 'n1', tag);
          ask('INCR @other');
          if (given !== undefined) ask(given);
          cluster.advance(30);
          assert.equal(leaderOf(cluster, tag), 'n1');
          const messagesBefore = subscriber.client.messages.length;
          const answer = commands.map((command) => client.send(argsOf(command))).at(-1)!;
          for (let i = 0; i < frames; i++) deliverOne(cluster);
          isAnswered = !answer.pending;
          cluster.kill('n1');
          advanceUntil(cluster, () => !answer.pending, 500);
          const step = `killed after ${frames} frames`;
          assert.equal(shown(answer), reply, step);
          cluster.restart('n1');
          assert.equal(ask(effect[0]), effect[1], step);
          assert.equal(subscriber.client.messages.length - messagesBefore, messages, step);
        }
        assert.ok(frames > 4, 'the steps include the request, the entry, its acknowledgement and the reply');
        cluster.finish();
      });
    }
  });
}
