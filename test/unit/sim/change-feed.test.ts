/** The oracles of the change feed accept correct feeds, and name what is wrong with others. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import { historyViolations } from '../../../sim/oracles/changes/history.ts';
import { Replay } from '../../../sim/oracles/changes/replay.ts';
import { requestsOfConnection } from '../../../sim/oracles/changes/requests.ts';
import { type SeenPage, type SeenRecord, Sequence } from '../../../sim/oracles/changes/sequence.ts';
import { wallOf } from '../../../sim/oracles/oracle.ts';
import type { Reply } from '../../../sim/world/resp.ts';
import { ErrorReply } from '../../../src/resp/value.ts';

const at = (time: number) => ({ time, sequence: 0 });

/** @param text commands, separated by commas */
function recordOf(text: string, time: number): SeenRecord {
  const commands = text.split(', ').map((command) => ({ database: 0, words: command.split(' ') }));
  return { position: at(time), time: wallOf(0), commands };
}

function pageOf(after: number, records: readonly SeenRecord[], cursor: number): SeenPage {
  return {
    node: 0,
    sentAt: 1e6,
    answeredAt: 1e6,
    isLatest: false,
    after: at(after),
    records,
    cursor: at(cursor),
  };
}

function replayOf(texts: readonly string[]): Replay {
  const page = pageOf(
    0,
    texts.map((text, index) => recordOf(text, index + 1)),
    100,
  );
  const start = { name: 'nothing', dataset: new Map(), changes: { after: at(0), included: [] }, takenAt: 0 };
  return new Replay(start, new Sequence([page]), at(100));
}

type Sent = readonly [command: string, reply: Reply | undefined];

/** Each connection sends one pipeline, after the previous one has its replies. */
function verdictOf(
  connections: readonly (readonly Sent[])[],
  feed: readonly string[],
  pages: SeenPage[] = [],
): string {
  const requests = connections.flatMap((sent, number) => {
    const times = { sentAt: 10 * number, answeredAt: 10 * number + 5 };
    const commands = sent.map(([command, reply]) => ({ words: command.split(' '), reply, ...times }));
    return requestsOfConnection(
      { name: `connection ${number}`, node: number, mustSucceed: false, commands },
      () => true,
    );
  });
  const history = {
    requests,
    replay: replayOf(feed),
    pages,
    hasWrongClocks: false,
    keepsPipelineOrder: true,
    coverage: new Coverage(),
  };
  return historyViolations(history)[0] ?? 'passes';
}

function transaction(commands: readonly string[], reply: Reply | undefined): Sent[] {
  return [['MULTI', 'OK'], ...commands.map((command): Sent => [command, 'QUEUED']), ['EXEC', reply]];
}

describe('the pages of all readers', () => {
  const [one, two, three] = [1, 2, 3].map((time) => recordOf(`SET a ${time}`, time)) as [
    SeenRecord,
    SeenRecord,
    SeenRecord,
  ];
  const verdict = (page: SeenPage): string =>
    new Sequence([pageOf(0, [one, two, three], 4), page]).violations[0] ?? 'passes';

  it('have no gap, repetition, other order or other content', () => {
    assert.equal(verdict(pageOf(1, [two], 2)), 'passes');
    assert.match(verdict(pageOf(0, [one, three], 3)), /lacks the record 2-0/);
    assert.match(verdict(pageOf(2, [], 3)), /lacks the record 3-0/);
    assert.match(verdict(pageOf(1, [one, two], 2)), /has the record 1-0 .* after 1-0/);
    assert.match(verdict(pageOf(0, [two, one], 2)), /has the record 1-0 .* after 2-0/);
    assert.match(verdict(pageOf(0, [recordOf('DEL a', 1)], 1)), /and another had/);
    assert.match(verdict(pageOf(0, [one, two], 1)), /goes back/);
  });

  it('cover a range only without a gap between them', () => {
    const sequence = new Sequence([pageOf(5, [], 9), pageOf(0, [], 2), pageOf(1, [], 4)]);
    assert.deepEqual([sequence.covers(at(0), at(4)), sequence.covers(at(0), at(9))], [true, false]);
  });
});

describe('the history of the clients', () => {
  it('has one record for an acknowledged write, none for a failed one, and at most one for the others', () => {
    const verdict = (reply: Reply | undefined, records: number): string =>
      verdictOf([[['RPUSH a 1;', reply]]], new Array(records).fill('RPUSH a 1;'));
    assert.deepEqual(
      [verdict(1, 1), verdict(undefined, 0), verdict(undefined, 1)],
      ['passes', 'passes', 'passes'],
    );
    assert.match(verdict(1, 0), /the feed lacks its write/);
    assert.match(verdict(undefined, 2), /2 times/);
    assert.match(verdict(new ErrorReply('TRYAGAIN', 'nothing was written'), 1), /ended as fail/);
  });

  it('may lack a value only if a command of the same pipeline has replaced it', () => {
    const [first, second]: Sent[] = [
      ['SET a 1;', 'OK'],
      ['SET a 2;', 'OK'],
    ];
    assert.equal(verdictOf([[first!, second!]], ['SET a 2;']), 'passes');
    assert.match(verdictOf([[first!], [second!]], ['SET a 2;']), /the feed lacks its write/);
  });

  it('has each transaction in one record, also one of unknown outcome', () => {
    const sent = [transaction(['SET a 1;', 'SET b 2;'], undefined)];
    assert.equal(verdictOf(sent, ['SET a 1;, SET b 2;']), 'passes');
    assert.match(verdictOf(sent, ['SET a 1;', 'SET b 2;']), /divided among 2 records/);
    assert.match(verdictOf(sent, ['SET a 1;']), /the feed lacks its write of the key 0 b/);
  });

  it('has a transaction after the writes that it read', () => {
    const sent: Sent[][] = [[['SET a 1;', 'OK']], transaction(['GET a', 'SET b 2;'], ['1;', 'OK'])];
    assert.equal(verdictOf(sent, ['SET a 1;', 'SET b 2;']), 'passes');
    assert.match(verdictOf(sent, ['SET b 2;', 'SET a 1;']), /read another value of the key 0 a/);
  });

  it('orders the writes of a key and those of a connection', () => {
    assert.match(
      verdictOf([[['SET a 1;', 'OK']], [['SET a 2;', 'OK']]], ['SET a 2;', 'SET a 1;']),
      /no version of the key 0 a/,
    );
    const [first, second]: Sent[] = [
      ['SET a 1;', 'OK'],
      ['SET b 2;', 'OK'],
    ];
    assert.match(verdictOf([[first!, second!]], ['SET b 2;', 'SET a 1;']), /which its connection sent first/);
    assert.equal(verdictOf([[first!], [second!]], ['SET b 2;', 'SET a 1;']), 'passes');
  });

  it('has a version for each read, and a record for each delete', () => {
    const sent: Sent[][] = [[['SET a 1;', 'OK']], [['DEL a', 1]], [['SET a 2;', 'OK']], [['GET a', '2;']]];
    assert.equal(verdictOf(sent, ['SET a 1;', 'DEL a', 'SET a 2;']), 'passes');
    assert.match(verdictOf(sent, ['SET a 1;', 'SET a 2;']), /no version of the key 0 a for DEL a/);
  });

  it('has all acknowledged writes before the latest cursor', () => {
    const verdict = (cursor: number): string =>
      verdictOf(
        [[['SET a 1;', 'OK']]],
        ['SET a 1;'],
        [{ ...pageOf(cursor, [], cursor), node: 1, isLatest: true }],
      );
    assert.equal(verdict(1), 'passes');
    assert.match(verdict(0), /ends before SET a 1;/);
  });
});

describe('a replay', () => {
  it('reports the commands that Redis would reject', () => {
    assert.match(
      replayOf(['SET a 1', 'RPUSH a 2']).violations[0]!,
      /Redis would reject RPUSH a 2 .*WRONGTYPE/,
    );
  });

  it('differs from data with another expiry time', () => {
    const differences = (data: string): number =>
      replayOf(['SET a 1 PXAT 5']).differencesFrom(replayOf([data]).dataset, () => true).length;
    assert.deepEqual(['SET a 1 PXAT 5', 'SET a 1 PXAT 6', 'SET a 1', 'DEL a'].map(differences), [0, 1, 1, 1]);
  });
});
