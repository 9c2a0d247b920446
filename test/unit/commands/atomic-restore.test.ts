/** RESTORE of a large collection to a linearizable key takes effect entirely or not at all. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { STEP_ITEMS } from '../../../src/base/steps.ts';
import { FILL_BYTES_MAX } from '../../../src/commands/keys/fill.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { PART_LIMITS } from '../../../src/rows/parts.ts';
import type { Answer } from '../../support/fake-server.ts';
import type { PumpedCluster, PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, directionsOf } from '../../support/pumped-faults.ts';
import { dumpOfValue, numbered, PumpedLoad, RDB_SET, rdbValue } from '../../support/pumped-loader.ts';
import { leaderOf } from '../../support/pumped-logs.ts';

const count = 11_001;
const members = numbered(count);
const payload = dumpOfValue(rdbValue(members, RDB_SET));
const smallMemory = { parts: { ...PART_LIMITS, indexBytesMax: 4 * 1024 * 1024 } };
const [oldSize, newSize] = [':2|', `:${count}|`];

/** A cluster with a set of two members at `k`, and a RESTORE that has begun to replace it. */
class Replacement {
  readonly cluster: PumpedCluster;
  readonly leader: string;
  readonly origin: string;
  readonly answer: Answer;
  readonly reader: PumpedClient;
  readonly #writer: PumpedClient;

  constructor(options: PumpedOptions = {}, command = 'RESTORE') {
    const limits = { stepsPerSlice: 8, parts: { ...PART_LIMITS, unstagedPartsMax: 2 } };
    this.cluster = new CommandCluster({ limits, ...options });
    new PumpedClient(this.cluster, 'n1').askAndWait('SADD k a b');
    this.leader = leaderOf(this.cluster, 'k')!;
    const [origin, other] = this.cluster.ids.filter((id) => id !== this.leader);
    this.origin = origin!;
    this.reader = new PumpedClient(this.cluster, other!);
    this.#writer = new PumpedClient(this.cluster, this.origin);
    this.answer = this.#writer.client.send([command, 'k', '0', payload, 'REPLACE']);
  }

  /** Runs one iteration of each node, and delivers one frame in each direction. */
  round(): void {
    const { cluster } = this;
    this.#writer.server.tick();
    cluster.endIterations();
    for (const [from, to] of directionsOf(cluster))
      if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
  }

  /** Runs the command to its end, and returns the sizes that another client has read meanwhile. */
  observedSizes(afterRound: () => void = () => {}): string[] {
    const sizes: Set<string> = new Set();
    let read = this.reader.send('SCARD k');
    for (let rounds = 0; this.answer.pending || read.pending; rounds++) {
      assert.ok(rounds < 5000, 'the command ends');
      this.round();
      afterRound();
      if (read.pending) continue;
      sizes.add(shown(read));
      if (this.answer.pending) read = this.reader.send('SCARD k');
    }
    return [...sizes.add(this.reader.askAndWait('SCARD k'))];
  }
}

describe('RESTORE of a large collection to a linearizable key', () => {
  for (const [command, options] of [
    ['RESTORE', { nodes: 3 }],
    ['RESTORE-ASKING', { nodes: 5 }],
    ['RESTORE', { nodes: 5, crossSlot: 'split' }],
  ] as const) {
    it(`shows only the old or the new value: ${command}, ${JSON.stringify(options)}`, () => {
      const replacement = new Replacement(options, command);
      assert.deepEqual(replacement.observedSizes(), [oldSize, newSize]);
      assert.equal(shown(replacement.answer), '+OK|');
      replacement.cluster.finish();
    });
  }

  it('is written in parts under PA/EC', () => {
    assert.ok(new Replacement({ policy: 'PA/EC' }).observedSizes().length > 2);
  });

  it('does not block its leader', ({ mock }) => {
    const replacement = new Replacement();
    const { mock: sets } = mock.method(Collection.prototype, 'set');
    let before = 0;
    replacement.observedSizes(() => {
      assert.ok(sets.callCount() - before <= 4 * 8 * STEP_ITEMS, `${sets.callCount() - before} at once`);
      before = sets.callCount();
    });
    assert.ok(before >= count);
  });

  for (const victim of ['origin', 'leader'] as const) {
    it(`leaves the old or the new value if its ${victim} is killed`, () => {
      const undisturbed = new Replacement();
      let roundCount = 0;
      for (; undisturbed.answer.pending && roundCount < 5000; roundCount++) undisturbed.round();
      const sizes = [2, roundCount >> 1, roundCount - 5, roundCount - 1].map((rounds) => {
        const replacement = new Replacement();
        const { cluster, answer, reader } = replacement;
        for (let round = 0; round < rounds; round++) replacement.round();
        cluster.kill(replacement[victim]);
        if (victim === 'leader') advanceUntil(cluster, () => !answer.pending);
        else cluster.advance(1000, 50);
        return reader.askAndWait('SCARD k');
      });
      // The origin retries at the next leader.
      assert.deepEqual([...new Set(sizes)], victim === 'origin' ? [oldSize, newSize] : [newSize]);
    });
  }

  it('restores every type, with its expiry times', () => {
    const world = new PumpedLoad({ nodes: 1, replicas: 1 });
    const pairs = members.flatMap((member) => [member, member]);
    world.ask('RPUSH', 'list', ...members);
    world.ask('ZADD', 'sorted', ...pairs);
    world.ask('HSET', 'hash', ...pairs);
    world.ask('HPEXPIREAT', 'hash', world.wall + 50_000, 'FIELDS', 1, '7');
    for (const id of numbered(80)) world.ask('XADD', 'stream', `1-${id}`, 'field', 'v'.repeat(60_000));
    world.ask('XGROUP', 'CREATE', 'stream', 'group', 0);
    world.ask('XREADGROUP', 'GROUP', 'group', 'consumer', 'COUNT', 2, 'STREAMS', 'stream', '>');
    const dumpOf = (key: string): Uint8Array => bytesOf(world.ask('DUMP', key) as string);
    const expireAt = world.wall + 100_000;
    for (const key of ['list', 'sorted', 'hash', 'stream']) {
      assert.equal(world.ask('RESTORE', 'copy', expireAt, dumpOf(key), 'REPLACE', 'ABSTTL'), 'OK');
      assert.ok(Buffer.compare(dumpOf('copy'), dumpOf(key)) === 0, key);
      assert.equal(world.ask('PEXPIRETIME', 'copy'), expireAt);
    }
  });

  it('restores under DURE.WITH PA/EC what the leader has no memory to restore atomically', () => {
    const world = new PumpedLoad({ limits: smallMemory });
    assert.equal(world.ask('DURE.WITH', 'PA/EC', 'DO', 'RESTORE', 'k', 0, payload), 'OK');
    assert.equal(world.ask('SCARD', 'k'), count);
  });

  it('only deletes the old value if the new one has expired', () => {
    const world = new PumpedLoad();
    world.ask('SET', 'k', 'old');
    assert.match(String(world.ask('RESTORE', 'k', 1, payload, 'ABSTTL')), /^BUSYKEY/);
    assert.equal(world.ask('RESTORE', 'k', 1, payload, 'ABSTTL', 'REPLACE'), 'OK');
    assert.equal(world.ask('EXISTS', 'k'), 0);
  });

  const long = 'v'.repeat(64 * 1024);
  const refusals: [string, () => Uint8Array, RegExp, PumpedOptions?][] = [
    ['a truncated payload', () => rdbValue(members).subarray(0, -1), /^ERR Bad data format$/],
    ['a member that is named twice', () => rdbValue([...members, '0'], RDB_SET), /^ERR Bad data format$/],
    [
      'a member that is too long',
      () => rdbValue([...members, long], RDB_SET),
      /^ERR a field or member is 65536 bytes, and the limit is 65000/,
    ],
    [
      'a collection that exceeds the limit',
      () => rdbValue(new Array(FILL_BYTES_MAX / long.length).fill(long)),
      /^ERR the collection exceeds the 64 MiB that RESTORE writes atomically.*nothing was written/,
    ],
    [
      'a collection for which the leader has no memory',
      () => rdbValue(members),
      /^ERR more than \d+ elements .* nothing was written.*limits\.memoryBudgetBytes/,
      { limits: smallMemory },
    ],
  ];
  for (const [name, valueOfCase, expected, options] of refusals) {
    it(`refuses ${name}, and keeps the old value`, () => {
      const world = new PumpedLoad(options);
      world.ask('SADD', 'k', 'a', 'b');
      const dump = dumpOfValue(valueOfCase());
      for (const id of ['n1', 'n2']) {
        const answer = world.server(id).client.send(['RESTORE', 'k', '0', dump, 'REPLACE']);
        assert.match(String(world.wait(answer)), expected);
      }
      assert.match(String(world.ask('RESTORE', 'k', 0, dump)), /^BUSYKEY/);
      assert.deepEqual(world.ask('SORT', 'k', 'ALPHA'), ['a', 'b']);
    });
  }
});
