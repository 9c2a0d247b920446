/** The oracle for the answers of one Redis, on histories that are written by hand, and its search against brute force. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import { mismatchOf, type Step, type Store } from '../../../sim/oracles/linearizability/redis-model.ts';
import { type Request, serialOrderViolation } from '../../../sim/oracles/linearizability/serial-order.ts';
import { checkOneRedis } from '../../../sim/oracles/one-redis.ts';
import { drawPlan } from '../../../sim/plans/plan.ts';
import { SMALL_PAIR_BYTES_MAX } from '../../../sim/workloads/pipeline-commands.ts';
import type { CommandLine, Reply } from '../../../sim/world/resp.ts';
import { Prng } from '../../../src/base/prng.ts';
import { ErrorReply } from '../../../src/resp/value.ts';

type Sent = readonly [command: string, reply: Reply | undefined];

const unknown = new ErrorReply('UNKNOWN', '');
const failed = new ErrorReply('TRYAGAIN', '');
const refused = new ErrorReply('ERR', '');

function multi(commands: string, reply: Reply | undefined): Sent[] {
  return [
    ['MULTI', 'OK'],
    ...commands.split(', ').map((command): Sent => [command, 'QUEUED']),
    ['EXEC', reply],
  ];
}

/** Returns the first oracle that fails. The connections of one phase overlap, and those of the next follow them. */
function verdictOf(phases: readonly (readonly Sent[])[][], mustSucceed = false): string {
  const pipelines = phases.flatMap((connections, phase) =>
    connections.map((sent) => ({
      name: 'a connection',
      node: 0,
      mustSucceed,
      commands: sent.map(([command, reply]) => ({
        words: command.split(' '),
        sentAt: 10 * phase,
        answeredAt: 10 * phase + 5,
        reply,
      })),
    })),
  );
  const plan = drawPlan(1, { defaults: true, ops: 0 });
  return checkOneRedis({ plan, history: [], pipelines, coverage: new Coverage() })[0]?.oracle ?? 'passes';
}

describe('the answers of one Redis', () => {
  it('follow the order of a connection, across keys', () => {
    const writer: Sent[] = [
      ['SET data 1;', 'OK'],
      ['SET flag 2;', 'OK'],
    ];
    assert.equal(
      verdictOf([
        [
          writer,
          [
            ['GET flag', null],
            ['GET data', '1;'],
          ],
        ],
      ]),
      'passes',
    );
    assert.equal(
      verdictOf([
        [
          writer,
          [
            ['GET flag', '2;'],
            ['GET data', null],
          ],
        ],
      ]),
      'one-redis',
    );
    assert.equal(
      verdictOf([
        [
          [
            ['GET k', '1;'],
            ['SET k 1;', 'OK'],
          ],
        ],
      ]),
      'one-redis',
    );
  });

  it('follow real time', () => {
    assert.equal(verdictOf([[[['SET k 1;', 'OK']], [['GET k', null]]]]), 'passes');
    assert.equal(verdictOf([[[['SET k 1;', 'OK']]], [[['GET k', null]]]]), 'one-redis');
  });

  it('show no half of a transaction, and no empty database inside a reload', () => {
    const reload = multi('FLUSHDB, SET k 2;', ['OK', 'OK']);
    const seeing = (value: Reply): string =>
      verdictOf([[[['SET k 1;', 'OK']]], [reload, [['GET k', value]]]]);
    assert.deepEqual(['1;', '2;', null].map(seeing), ['passes', 'passes', 'one-redis']);
    assert.equal(verdictOf([[multi('SET a 1;, SET b 2;', ['OK', failed])]]), 'one-redis');
  });

  it('have all of a flush of unknown outcome, or none', () => {
    const before: Sent[] = [
      ['MSET a 1; b 2;', 'OK'],
      ['FLUSHALL', unknown],
    ];
    const seeing = (values: Reply): string => verdictOf([[before], [[['MGET a b', values]]]]);
    assert.deepEqual(
      [
        ['1;', '2;'],
        [null, null],
        ['1;', null],
      ].map(seeing),
      ['passes', 'passes', 'one-redis'],
    );
  });

  it('have no effect of a request that failed, nor of an oversized command', () => {
    assert.equal(verdictOf([[multi('SET k 1;', refused)], [[['GET k', '1;']]]]), 'one-redis');
    const oversized = multi(`MSET a 1; b ${'_'.repeat(SMALL_PAIR_BYTES_MAX)};, SET c 2;`, [refused, 'OK']);
    assert.equal(verdictOf([[oversized], [[['MGET a c', [null, '2;']]]]]), 'passes');
    assert.equal(verdictOf([[oversized], [[['MGET a c', ['1;', '2;']]]]]), 'one-redis');
  });

  it('come from the selected database', () => {
    const writer: Sent[] = [...multi('SELECT 1, DBSIZE, SELECT 0', ['OK', 0, 'OK']), ['SET k 1;', 'OK']];
    assert.equal(verdictOf([[writer], [[['GET k', '1;']]]]), 'passes');
    assert.equal(
      verdictOf([
        [writer],
        [
          [
            ['SELECT 1', 'OK'],
            ['GET k', '1;'],
          ],
        ],
      ]),
      'one-redis',
    );
    const failing: Sent[] = [...multi('SELECT 1, GET k', failed), ['SET k 1;', 'OK']];
    assert.equal(verdictOf([[failing], [[['GET k', '1;']]]]), 'passes');
  });

  it('are refused without faults only for an oversized command', () => {
    const oversized = `SET k ${'_'.repeat(SMALL_PAIR_BYTES_MAX)};`;
    assert.equal(verdictOf([[multi(oversized, refused)]], true), 'passes');
    assert.equal(verdictOf([[multi('FLUSHALL, SET k 1;', refused)]], true), 'availability');
  });
});

/** Tries every order, without pruning. */
function hasOrder(left: readonly Request[], store: Store): boolean {
  if (left.every((request) => request.return === Infinity)) return true;
  return left.some((request) => {
    if (left.some((other) => other.return < request.invoke || other === request.previous)) return false;
    const after = new Map(store);
    if (request.steps.some((step) => mismatchOf(after, step) !== undefined)) return false;
    return hasOrder(
      left.filter((other) => other !== request),
      after,
    );
  });
}

/** Takes the replies from one order, and the times and connections from chance. */
function randomHistory(random: Prng): Request[] {
  const store: Store = new Map();
  const last: (Request | undefined)[] = [];
  let tokens = 0;
  const command = (): CommandLine => {
    const key = random.pick(['a', 'b']);
    const token = `${++tokens};`;
    const reads = [['GET', key], ['MGET', 'a', 'b'], ['DBSIZE']];
    const writes = [
      ['SET', key, token],
      ['MSET', 'a', token, 'b', token],
      ['APPEND', key, token],
      ['DEL', key],
      ['INCR', 'n'],
      ['FLUSHDB'],
    ];
    return random.pick([...reads, ...reads, ...writes]);
  };
  const drafts = Array.from({ length: 7 }, (_, at) => {
    const isOptional = random.chance(0.3);
    const target = isOptional && random.chance(0.5) ? new Map(store) : store;
    const steps = Array.from({ length: random.between(1, 2) }, (): Step => {
      const step = { database: 1, words: command(), reply: failed };
      const reply = mismatchOf(target, step);
      return { ...step, reply: isOptional ? undefined : reply };
    });
    const invoke = at + random.between(-4, 2);
    return { sender: '', steps, invoke, return: isOptional ? Infinity : invoke + random.between(0, 4) };
  });
  return drafts
    .sort((a, b) => a.invoke - b.invoke)
    .map((draft) => {
      const connection = random.below(4);
      const request = { ...draft, previous: last[connection] };
      if (request.return !== Infinity) last[connection] = request;
      return request;
    });
}

it('the search for an order agrees with brute force', () => {
  const random = new Prng(1);
  let violations = 0;
  for (let left = 1500; left > 0; left--) {
    const history = randomHistory(random);
    const violation = serialOrderViolation(history);
    assert.equal(violation === undefined, hasOrder(history, new Map()), violation ?? JSON.stringify(history));
    if (violation !== undefined) violations++;
  }
  assert.ok(violations > 200 && violations < 1300, `${violations} violations`);
});

it('the search finds an order without optional requests, although their subsets exceed its limit', () => {
  const request = (command: string, reply: Reply | undefined, invoke: number, end: number): Request => ({
    ...{ sender: command, invoke, return: end, previous: undefined },
    steps: [{ database: 1, words: command.split(' '), reply }],
  });
  // Only the last reply shows that the SET that returned first took effect second.
  const historyOf = (length: number): Request[] => [
    ...Array.from({ length: 12 }, (_, at) => request(`SET lost${at} 0;`, undefined, 0, Infinity)),
    request('SET k 1;', 'OK', 0, 1),
    request('SET k 22;', 'OK', 0, 2),
    ...Array.from({ length: 20 }, (_, at) => request('INCR n', at + 1, 10 + at, 10 + at)),
    request('APPEND k 3;', length, 50, 51),
  ];
  assert.equal(serialOrderViolation(historyOf(4), 1000), undefined);
  assert.match(serialOrderViolation(historyOf(9), 1000) ?? '', /^undecided/);
});
