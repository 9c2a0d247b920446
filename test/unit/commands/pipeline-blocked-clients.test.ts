/** As in Redis, a blocked client is served between the command that has filled its key and the next command of that pipeline. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAwaited } from '../../../src/commands/blocking/awaited-keys.ts';
import { awaitReplies, awaitReply, CommandCluster, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

/** Arguments are separated by spaces. `@` stands for a suffix that makes the keys of each run distinct. */
interface Case {
  readonly given?: string;
  readonly wait: string;
  readonly pipeline: readonly string[];
  /** Redis's reply to the last command of the pipeline. */
  readonly last: string;
}

const script = (command: string, declared: string): string =>
  `EVAL return(redis.call(${command})) 1 ${declared}`;
const group = { given: 'XGROUP CREATE q@ g $ MKSTREAM', wait: 'XREADGROUP GROUP g c BLOCK 0 STREAMS q@ >' };

const cases: readonly Case[] = [
  { wait: 'BRPOP q@ 0', pipeline: ['LPUSH q@ job', 'DEL q@'], last: ':0|' },
  { wait: 'BRPOP q@ 0', pipeline: ['LPUSH q@ job', 'LPUSH q@ later', 'LTRIM q@ 0 0'], last: '+OK|' },
  { wait: 'BRPOP q@ 0', pipeline: ['LPUSH q@ job', 'LLEN q@'], last: ':0|' },
  { wait: 'BLPOP q@ 0', pipeline: ['LPUSH q@ job', 'LPUSH q@ later'], last: ':1|' },
  { wait: 'BRPOP q@ 0', pipeline: ['LPUSH q@ job', script("'RPOP',KEYS[1]", 'q@')], last: '$-1|' },
  { wait: 'BRPOP q@ 0', pipeline: ['LPUSH new@ job', 'RENAME new@ q@', 'RPOP q@'], last: '$-1|' },
  {
    wait: 'BRPOP q@ 0',
    pipeline: ['LPUSH new@ job', 'LMOVE new@ q@ LEFT LEFT', 'LMOVE q@ other@ LEFT LEFT'],
    last: '$-1|',
  },
  { wait: 'BRPOP first@ q@ 0', pipeline: ['LPUSH q@ job', 'DEL q@'], last: ':0|' },
  { wait: 'BLMOVE q@ work@ LEFT LEFT 0', pipeline: ['LPUSH q@ job', 'DEL q@'], last: ':0|' },
  { wait: 'BLMOVE q@ work@ LEFT LEFT 0', pipeline: ['LPUSH q@ job', 'LLEN q@'], last: ':0|' },
  { wait: 'BLMOVE q@ work@ LEFT LEFT 0', pipeline: ['LPUSH q@ job', 'DEL work@'], last: ':1|' },
  { wait: 'BZPOPMIN q@ 0', pipeline: ['ZADD q@ 1 job', 'ZREM q@ job'], last: ':0|' },
  { wait: 'BZPOPMIN q@ 0', pipeline: ['ZADD q@ 2 job', 'ZADD q@ 1 sooner', 'ZCARD q@'], last: ':1|' },
  { wait: 'XREAD BLOCK 0 STREAMS q@ $', pipeline: ['XADD q@ 1-1 job 1', 'XTRIM q@ MAXLEN 0'], last: ':1|' },
  { ...group, pipeline: ['XADD q@ 1-1 job 1', 'XACK q@ g 1-1'], last: ':1|' },
];

/** Writes to many groups, which make a node combine the pipeline. */
const others = Array.from({ length: 30 }, (_, at) => `SET k${at} v`);

function start(nodes: number) {
  const cluster = new CommandCluster({ nodes }).settled(200);
  return { cluster, producer: cluster.client('n1') };
}

for (const nodes of [3, 5]) {
  describe(`a pipeline on ${nodes} nodes`, () => {
    for (const { given, wait, pipeline: lines, last } of cases) {
      it(`${lines.join('; ')} serves ${wait} first`, () => {
        const { cluster, producer } = start(nodes);
        // The runs differ in the groups of their keys, the worker's node, and the commands before and after.
        for (let run = 0; run < 6; run++) {
          const named = (line: string): string => line.replaceAll('@', String(run));
          if (given !== undefined) producer.askAndWait(named(given));
          const blocked = cluster.client(cluster.ids[run % nodes]!).send(named(wait));
          cluster.advance(100);
          const before = run % 3 === 1 ? others : [];
          const answers = producer.sendChunk([
            ...before,
            ...lines.map(named),
            ...(run % 3 === 2 ? [] : others),
          ]);
          advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
          assert.equal(shown(answers[before.length + lines.length - 1]!), last, `run ${run}`);
          assert.match(awaitReply(cluster, blocked), /job/, `run ${run}`);
        }
      });
    }
  });
}

describe('a pipeline across groups', () => {
  it('does not pass a BLMOVE whose destination its leader must first load', () => {
    const { cluster, producer } = start(5);
    const blocked = cluster.client('n2').send('BLMOVE q0 w0 LEFT LEFT 0');
    cluster.advance(100);
    producer.askAndWait(['RPUSH', 'w0', ...Array.from({ length: 2000 }, () => 'v'.repeat(200))]);
    assert.equal(producer.askAndWait('RPUSH q0 job', 'DEL q0'), ':0|');
    assert.equal(awaitReply(cluster, blocked), '$3|job|');
  });

  it('serves a client between two scripts that do not declare its key', () => {
    const { cluster, producer } = start(5);
    const blocked = cluster.client('n2').send('BRPOP {a}q 0');
    cluster.advance(100);
    const scripts = [script("'LPUSH','{a}q','job'", 'a'), script("'DEL','{a}q'", 'a')];
    const answers = producer.sendChunk([...scripts, ...others]);
    assert.deepEqual(awaitReplies(cluster, answers), [':1|', ':0|', ...others.map(() => '+OK|')]);
    assert.match(shown(blocked), /job/);
  });

  it('is one request if no client awaits its keys, also once a client has left', (t) => {
    const { cluster, producer } = start(5);
    const lines = Array.from({ length: 20 }, (_, at) => [
      `LPUSH q${at} x`,
      `LTRIM q${at} 0 9`,
      `RPOP q${at}`,
    ]);
    const update = t.mock.method(cluster.node('n1'), 'update');
    const requestCount = (): number => {
      update.mock.resetCalls();
      const answers = producer.sendChunk(lines.flat());
      advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
      return update.mock.callCount();
    };
    cluster.client('n3').send('BRPOP elsewhere 0');
    cluster.advance(100);
    assert.equal(requestCount(), 1);
    const worker = cluster.client('n2');
    worker.send('BRPOP q0 0');
    cluster.advance(100);
    assert.equal(requestCount(), 4, 'only the commands on the awaited key run alone');
    cluster.advance(1000);
    worker.server.tick();
    cluster.advance(100);
    assert.equal(isAwaited(cluster.node('n1'), 'q0'), false);
    assert.equal(requestCount(), 1);
  });
});
