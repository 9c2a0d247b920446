/**
 * Commands that are cheap on a large collection in Redis are cheap in Dure too: at any node, they read few of its
 * values. A blocked consumer causes no writes.
 */

import assert from 'node:assert/strict';
import { before, it } from 'node:test';
import { SortedList } from '../../../../src/base/sorted-list.ts';
import { Collection } from '../../../../src/rows/collection.ts';
import {
  type FakeClient,
  type FakeServerContext,
  fakeServer,
  showReply,
} from '../../../support/fake-server.ts';
import type { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const size = 5000;
const numbers = Array.from({ length: size }, (_, at) => at + 1);

let cluster: PumpedCluster;
let client: FakeClient;
let serverContext: FakeServerContext;

function ask(args: readonly string[]): string {
  const answer = client.send(args);
  client.session.inputEnded();
  for (let left = 100; left > 0 && answer.pending; left--) {
    cluster.advance(5);
    serverContext.tick();
  }
  return answer.pending ? 'pending' : showReply(answer.reply, client.session.protocol);
}

before(() => {
  cluster = new CommandCluster();
  ({ client, serverContext } = fakeServer(cluster.node('n2')));
  ask(['RPUSH', 'list', ...numbers.map(String)]);
  ask(['GEOADD', 'places', ...numbers.flatMap((at) => [`${(at % 100) / 10}`, `${at / 1000}`, `p${at}`])]);
  for (const key of ['a', 'b']) {
    ask(['MULTI']);
    for (const at of numbers) ask(['XADD', key, `${at}-0`, 'f', key]);
    ask(['EXEC']);
  }
  ask(['XGROUP', 'CREATE', 'a', 'g', '0']);
  ask(['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'a', '>']);
  // Loads each collection into memory once.
  for (const line of ['LLEN list', 'ZCARD places', 'XLEN a', 'XLEN b'])
    assert.equal(ask(line.split(' ')), `:${size}|`);
  // Likewise builds the index of the consumer's pending entries, which later commands only update.
  ask(['XPENDING', 'a', 'g', '-', '+', '1', 'c']);
});

const last = (key: string): string => `*2|$1|${key}|*1|*2|$6|5000-0|*2|$1|f|$1|${key}|`;

const replies: Readonly<Record<string, string | RegExp>> = {
  'LPOS list 3': ':2|',
  'LPOS list 4700 RANK -1': ':4699|',
  'LPOS list none MAXLEN 10': '$-1|',
  'LINSERT list BEFORE 2 x': ':5001|',
  'LREM list 1 x': ':1|',
  'LREM list -1 4999': ':1|',
  'OBJECT ENCODING list': '$9|quicklist|',
  'MEMORY USAGE list': /^:\d{6}\|$/,
  'GEOSEARCH places FROMMEMBER p2550 BYRADIUS 12 km ASC COUNT 1': '*1|$5|p2550|',
  'GEOSEARCH places FROMLONLAT 50 50 BYBOX 100 100 km': '*0|',
  'XREAD STREAMS a none b 4999 0 4999': `*2|${last('a')}${last('b')}`,
  'XREAD STREAMS a list 4999 0': /^-WRONGTYPE/,
  'XREAD BLOCK 20 STREAMS a b $ $': '*-1|',
  'XREAD BLOCK 20 STREAMS a b $ 4999': `*1|${last('b')}`,
  'XPENDING a g 4000 + 1': /^\*1\|\*4\|\$6\|4000-0\|\$1\|c\|:\d+\|:1\|$/,
  'XREADGROUP GROUP g c COUNT 1 STREAMS a 4999': `*1|${last('a')}`,
  'XAUTOCLAIM a g d 0 4000 COUNT 2 JUSTID': '*3|$6|4002-0|*2|$6|4000-0|$6|4001-0|*0|',
  'XINFO GROUPS a': /\|pending\|:5000\|/,
};

for (const [line, expected] of Object.entries(replies)) {
  it(line, (t) => {
    const gets = t.mock.method(Collection.prototype, 'get');
    const slices = t.mock.method(SortedList.prototype, 'slice');
    const reply = ask(line.split(' '));
    if (typeof expected === 'string') assert.equal(reply, expected);
    else assert.match(reply, expected);
    const listed = slices.mock.calls.reduce((sum, { result }) => sum + result!.length, 0);
    assert.ok(gets.mock.callCount() + listed < size / 4, `${gets.mock.callCount()} read, ${listed} listed`);
  });
}

it('XREAD of streams in several slots returns a map in RESP3', () => {
  client.session.protocol = 3;
  const entries = (key: string): string => last(key).slice('*2|'.length);
  assert.equal(ask('XREAD STREAMS a none b 4999 0 4999'.split(' ')), `%2|${entries('a')}${entries('b')}`);
});

it('a consumer that waits for entries does not wake itself', () => {
  assert.equal(ask('XGROUP CREATE quiet g $ MKSTREAM'.split(' ')), '+OK|');
  cluster.advance(20);
  const initial = String(cluster.stored('n1', 'quiet'));
  const answer = client.send('XREADGROUP GROUP g c BLOCK 0 STREAMS quiet >'.split(' '));
  // The only change is the creation of the consumer.
  const stored = new Set([initial]);
  for (let ms = 0; ms < 500; ms++) {
    // Time passes between any two steps.
    for (const id of cluster.ids) cluster.machine(id).clock.wallMs++;
    for (const id of cluster.ids) cluster.endIteration(id);
    for (const from of cluster.ids)
      for (const to of cluster.ids)
        if (from !== to && cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
    stored.add(String(cluster.stored('n1', 'quiet')));
  }
  // The last committed entry is applied at a tick.
  cluster.advance(50);
  stored.add(String(cluster.stored('n1', 'quiet')));
  assert.deepEqual([answer.pending, stored.size], [true, 2]);
});
