/** Snapshots of a pumped cluster, in the schedules that make each of their rules necessary. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../../sim/mutants/load.ts';
import { OPERATIONS } from '../../../../sim/world/resp.ts';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { SnapshotOutdated } from '../../../../src/node/api/snapshot.ts';
import * as original from '../../../../src/node/services/snapshots/cluster-snapshot.ts';
import {
  decodeRequest,
  encodeRequest,
  SNAPSHOT_ID_BYTES,
} from '../../../../src/node/services/snapshots/codec.ts';
import { MemoryPartStore } from '../../../../src/node/services/snapshots/key-assembler.ts';
import { HOLD_MS_MAX, LEASE_MS } from '../../../../src/node/services/snapshots/local-snapshots.ts';
import { openSnapshot } from '../../../../src/node/services/snapshots/opening.ts';
import type { SnapshotSend } from '../../../../src/node/services/snapshots/participants.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';
import { electedKey } from '../../../support/pumped-logs.ts';

const random = new Prng(1);
const newCluster = (options: PumpedOptions = {}) =>
  new CommandCluster({ updates: OPERATIONS, partitionCount: 16, ...options });

const readerWith = async (mutant: string | undefined): Promise<typeof original> =>
  mutant === undefined ? original : loadMutant(mutant, 'src/node/services/snapshots/cluster-snapshot.ts');

/** Reaches each node directly, as `dure backup` does. */
function directly(cluster: CommandCluster): SnapshotSend {
  return (id, request, done) => {
    if (cluster.machine(id).running) cluster.node(id).snapshotRequest(id, request, done);
    else done(new CodedError('unavailable', 'none', 'it is down'), undefined);
  };
}

function open(
  cluster: CommandCluster,
  { send = directly(cluster), pageRows = 1024, module = original } = {},
) {
  const result: { reader?: original.ClusterSnapshot; error?: CodedError | undefined } = {};
  openSnapshot({ nodes: cluster.ids, send, random }, (error, opened) => {
    result.error = error;
    if (opened) result.reader = new module.ClusterSnapshot(opened, new MemoryPartStore(1e6), pageRows);
  });
  cluster.pump();
  return result;
}

/** Returns each key's string, or the names in its collection. `afterBatch` gets the number of keys so far. */
function readAll(
  cluster: CommandCluster,
  reader: original.ClusterSnapshot,
  afterBatch = (_keys: number) => {},
) {
  const found: Record<string, string | string[]> = {};
  for (let isOver = false; !isOver; afterBatch(Object.keys(found).length)) {
    let failure: CodedError | undefined;
    reader.next((error, keys) => {
      failure = error;
      isOver = keys === undefined;
      for (const { key, content } of keys ?? []) {
        assert.ok(!(key in found));
        found[key] = content instanceof Uint8Array ? byteString(content) : content.names();
      }
    });
    cluster.pump();
    if (failure !== undefined) throw failure;
  }
  reader.close();
  return found;
}

const snapshotOf = (cluster: CommandCluster, module = original) =>
  readAll(cluster, open(cluster, { module }).reader!);

/** Runs a scenario on the product, where it must return `expected`, and on a mutant, where it must not. */
function itUnlessMutated(
  title: string,
  mutant: string,
  expected: unknown,
  run: (mutant?: string) => Promise<unknown>,
) {
  it(title, async () => assert.deepEqual(await run(), expected));
  it(`mutant ${mutant} is found`, async () => assert.notDeepEqual(await run(mutant), expected));
}

describe('a snapshot', () => {
  const members = Array.from({ length: 300 }, (_, at) => `member-${1000 + at}`);

  it('shows the keys as they were when it was opened', () => {
    const cluster = newCluster();
    const client = cluster.client('n1');
    client.ask('SET changed old', 'SET deleted old', 'SET expired old PX 5', ['SADD', 'large', ...members]);
    cluster.advance(10);
    const { reader } = open(cluster, { pageRows: 2 });
    client.ask(
      'SET changed new',
      'DEL deleted',
      'SET created new',
      'SREM large member-1000',
      'SADD large new',
    );
    client.ask('SET changed newer');
    client.ask('FLUSHALL');
    cluster.advance(100);
    assert.deepEqual(readAll(cluster, reader!), { changed: 'old', deleted: 'old', large: members });
  });

  it('is not bypassed by the synchronous writes of a single node', () => {
    const cluster = newCluster({ nodes: 1, policy: 'PA/EL' });
    cluster.machine('n1').storage.storeAtOnce();
    const client = cluster.client('n1');
    client.ask('SET key old');
    const { reader } = open(cluster);
    client.ask('SET key new');
    assert.deepEqual(readAll(cluster, reader!), { key: 'old' });
  });

  itUnlessMutated(
    'has a write and a delete that its first replica missed',
    'snapshot-of-one-replica',
    ['new', undefined],
    async (mutant) => {
      const cluster = newCluster();
      const written = cluster.keyOf('n1');
      const deleted = `{${written}}deleted`;
      cluster.mustWrite('n2', deleted, 'old');
      cluster.isolate('n1');
      cluster.mustWrite('n2', written, 'new');
      cluster.mustWrite('n2', deleted, undefined);
      cluster.kill('n3');
      const found = snapshotOf(cluster, await readerWith(mutant));
      return [found[written], found[deleted]];
    },
  );

  it('applies a flush that one replica missed', () => {
    const cluster = newCluster();
    cluster.mustWrite('n2', cluster.keyOf('n1'), 'old');
    cluster.isolate('n1');
    const client = cluster.client('n2');
    assert.match(client.ask('FLUSHALL'), /OK/);
    client.ask('SET later new');
    assert.deepEqual(snapshotOf(cluster), { later: 'new' });
  });

  itUnlessMutated(
    'has a write that only a fallback node holds',
    'snapshot-without-hints',
    ['hinted'],
    async (mutant) => {
      const cluster = newCluster({ nodes: 4, policy: 'PA/EC' });
      const key = cluster.keyNotAt('n4');
      cluster.isolate('n2');
      cluster.isolate('n3');
      cluster.mustWrite('n1', key, 'hinted');
      cluster.kill('n1');
      return Object.values(snapshotOf(cluster, await readerWith(mutant)));
    },
  );

  itUnlessMutated(
    'has a committed write that is not applied yet',
    'snapshot-without-records',
    ['new'],
    async (mutant) => {
      const cluster = newCluster();
      const key = electedKey(cluster, 'n1');
      cluster.mustWrite('n1', key, 'old');
      cluster.advance(500, 50);
      cluster.hold('n1', 'n3');
      const write = cluster.write('n1', key, 'new');
      cluster.endIteration('n1');
      cluster.deliver('n1', 'n2');
      cluster.hold('n1', 'n2');
      cluster.pump();
      assert.ok(write.isDone && write.error === undefined);
      cluster.kill('n1');
      return Object.values(snapshotOf(cluster, await readerWith(mutant)));
    },
  );

  /** Delays the first `open` for n3 until the returned function is called. */
  function delayingOpen(cluster: CommandCluster): [SnapshotSend, () => void] {
    let delayed: (() => void) | undefined;
    const send: SnapshotSend = (id, request, done) => {
      if (id !== 'n3' || delayed !== undefined || decodeRequest(request).request.type !== 'open')
        directly(cluster)(id, request, done);
      else delayed = () => directly(cluster)(id, request, done);
    };
    const release = (): void => {
      delayed!();
      cluster.pump();
    };
    return [send, release];
  }

  itUnlessMutated(
    'never has a write without those acknowledged before it',
    'snapshot-without-hold',
    [],
    async (mutant) => {
      const cluster = newCluster({ replicas: 1, ...(await nodesWithMutant(mutant)) });
      const [data, pointer] = [cluster.keyOf('n1'), cluster.keyOf('n3')];
      const [send, release] = delayingOpen(cluster);
      const opening = open(cluster, { send });
      const write = cluster.write('n1', data, 'data');
      cluster.pump();
      if (write.isDone) cluster.mustWrite('n3', pointer, 'pointer');
      release();
      assert.ok(write.isDone && write.error === undefined);
      return Object.values(readAll(cluster, opening.reader!));
    },
  );

  it('delays writes only briefly for a slow node, and then starts again', () => {
    const cluster = newCluster();
    const [send, release] = delayingOpen(cluster);
    const opening = open(cluster, { send });
    const write = cluster.write('n1', 'key', 'value');
    cluster.advance(HOLD_MS_MAX + 10);
    assert.ok(write.isDone && write.error === undefined);
    cluster.mustWrite('n1', 'key', 'later');
    release();
    assert.deepEqual(readAll(cluster, opening.reader!), { key: 'later' });
  });

  /** Opens a snapshot while n1 takes writes. Returns whether it opened, and the longest wait of a write. */
  async function openWithDelay(farNodes: readonly string[], roundTripMs: number, mutant?: string) {
    const cluster = newCluster(await nodesWithMutant(mutant));
    let now = 0;
    let delayed: { readonly at: number; readonly run: () => void }[] = [];
    const send: SnapshotSend = (id, request, done) => {
      const later = (run: () => void) =>
        delayed.push({ at: now + (farNodes.includes(id) ? roundTripMs / 2 : 0), run });
      later(() => directly(cluster)(id, request, (...result) => later(() => done(...result))));
    };
    const opening = open(cluster, { send });
    let [write, writtenAt, waitMs] = [cluster.write('n1', 'key', 'value'), 0, 0];
    while (opening.reader === undefined && opening.error === undefined) {
      cluster.advance(25, 25);
      now += 25;
      const due = delayed.filter(({ at }) => at <= now);
      delayed = delayed.filter(({ at }) => at > now);
      for (const { run } of due) run();
      if (!write.isDone) continue;
      assert.ifError(write.error);
      waitMs = Math.max(waitMs, now - writtenAt);
      [write, writtenAt] = [cluster.write('n1', 'key', 'value'), now];
    }
    return { isOpen: opening.reader !== undefined, waitMs };
  }

  for (const farNodes of [['n3'], ['n1', 'n2', 'n3']]) {
    itUnlessMutated(
      `opens under writes with a round trip of 400 ms to ${farNodes}`,
      'hold-ignores-round-trip',
      true,
      async (mutant) => (await openWithDelay(farNodes, 400, mutant)).isOpen,
    );
  }

  it('fails, and lets no write time out, if a node is much farther away', async () => {
    const { isOpen, waitMs } = await openWithDelay(['n3'], 1200);
    assert.equal(isOpen, false);
    assert.ok(waitMs <= 800, `${waitMs} ms`);
  });

  itUnlessMutated(
    'has no string of a transaction without its collection',
    'string-ahead-of-collection',
    [],
    async (mutant) => {
      // Without a leader, the rows of a transaction are sent individually.
      const cluster = newCluster({ ...(await nodesWithMutant(mutant)), policy: 'PA/EL' });
      const tag = `{${cluster.keyOf('n1')}}`;
      const client = cluster.client('n1');
      client.ask('MULTI', `SET ${tag}count 1`, `SADD ${tag}jobs 1`);
      cluster.machine('n1').storage.automatic = false;
      client.send('EXEC');
      cluster.pump();
      assert.equal(cluster.machine('n1').storage.pending.length, 1);
      cluster.kill('n1');
      return Object.keys(snapshotOf(cluster));
    },
  );

  describe('that loses a node in the middle of a slot', () => {
    function slotOfManyKeys() {
      const cluster = newCluster();
      const tag = `{${cluster.keyOf('n1')}}`;
      for (let at = 10; at < 30; at++) cluster.mustWrite('n1', tag + at, 'old');
      const read = () =>
        readAll(cluster, open(cluster, { pageRows: 4 }).reader!, (keys) => {
          if (keys > 0) cluster.kill('n1');
        });
      return { cluster, tag, read };
    }

    it('continues if the replicas agreed so far', () => {
      assert.equal(Object.keys(slotOfManyKeys().read()).length, 20);
    });

    it('is outdated if it has delivered part of a transaction that only this node held', () => {
      const { cluster, tag, read } = slotOfManyKeys();
      cluster.hold('n1', 'n2');
      cluster.hold('n1', 'n3');
      cluster.client('n1').ask(`DURE.WITH PA/EL DO MSET ${tag}10 new ${tag}29 new`);
      assert.throws(read, SnapshotOutdated);
    });
  });

  it('takes a damaged row from the other replicas, and fails if too few hold it intact', () => {
    const cluster = newCluster();
    const key = cluster.keyOf('n1');
    cluster.mustWrite('n1', key, 'value');
    cluster.advance(20);
    const damage = (id: string): void => {
      cluster.machine(id).storage.entries.get(rowKeyOf(key))![33]! ^= 1;
    };
    damage('n1');
    assert.deepEqual(snapshotOf(cluster), { [key]: 'value' });
    damage('n2');
    assert.throws(() => snapshotOf(cluster), /fails its checksum on 2 of the 3 readable replicas/);
  });

  it('fails, naming the nodes, if an unreachable majority could have acknowledged a write', () => {
    const cluster = newCluster();
    cluster.kill('n2');
    cluster.kill('n3');
    assert.throws(
      () => snapshotOf(cluster),
      /needs 2 of the 3 replicas .* only 1 .*n[23]: it is down; n[23]: it is down/,
    );
  });

  it('continues without a node whose engine has abandoned its snapshot', () => {
    const cluster = newCluster();
    cluster.mustWrite('n1', 'key', 'old');
    const { reader } = open(cluster);
    cluster.mustWrite('n2', 'key', 'new');
    cluster.machine('n1').storage.rangeError = new CodedError('storage-full', 'none', 'the disk is full');
    assert.deepEqual(readAll(cluster, reader!), { key: 'old' });
    assert.match(reader!.missing.get('n1')!, /the disk is full/);
  });

  for (const end of ['close', 'lease']) {
    it(`is released after its ${end}, and another is not`, () => {
      const cluster = newCluster({ nodes: 1 });
      const { reader } = open(cluster);
      cluster.mustWrite('n1', 'key', 'first');
      const { storage } = cluster.machine('n1');
      const other = open(cluster).reader!;
      cluster.mustWrite('n1', 'key', 'second');
      assert.equal(storage.snapshots, 2);
      if (end === 'close') reader!.close();
      for (let passed = 0; passed <= (end === 'lease' ? LEASE_MS : 0); passed += 10_000) {
        other.renew();
        cluster.advance(10_000, 1000);
      }
      assert.equal(storage.snapshots, 1);
      assert.deepEqual(readAll(cluster, other), { key: 'first' });
      cluster.advance(50);
      assert.equal(storage.snapshots, 0);
    });
  }

  it('serves no other metadata, and rejects malformed requests', () => {
    const node = newCluster({ nodes: 1 }).node('n1');
    const codeOf = (request: Uint8Array): string | undefined => {
      let code: string | undefined;
      node.snapshotRequest('n1', request, (error) => {
        code = error?.code;
      });
      return code;
    };
    const id = '12345678';
    assert.equal(codeOf(encodeRequest(id, { type: 'open', holdMs: 0 })), undefined);
    for (const [prefix, to] of [
      ['\xff', '\x40'],
      ['', '\xff\xff'],
    ] as const)
      assert.equal(codeOf(encodeRequest(id, { type: 'read', prefix, from: '', to, limit: 10 })), 'invalid');
    for (const text of ['', 'text', '\x01\x03\x00']) assert.notEqual(codeOf(bytesOf(text)), undefined);
  });
});

describe('a snapshot request to a peer', () => {
  it('fails without waiting for its timeout if the reply is lost', () => {
    const cluster = newCluster();
    const codes: unknown[] = [];
    const ping = encodeRequest('s'.repeat(SNAPSHOT_ID_BYTES), { type: 'ping' });
    cluster.hold('n2', 'n1');
    cluster.node('n1').snapshotRequest('n2', ping, (error) => codes.push(error?.code));
    cluster.pump();
    cluster.dropWithGap('n2', 'n1');
    cluster.release('n2', 'n1');
    cluster.mustWrite('n2', 'k', 'v', { policy: SLOPPY_QUORUMS });
    assert.deepEqual(codes, ['unavailable']);
  });
});
