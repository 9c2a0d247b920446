/** Which epoch a node starts with (from its disk, its peers or its configuration), and which node owns a data directory. */

import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';
import { recordBootstrap, withNewCluster } from '../../../src/main/process/bootstrap-again.ts';
import { departureOf, watchTopology } from '../../../src/main/process/departure.ts';
import { firstTableOf } from '../../../src/main/process/first-table.ts';
import { readMembersFile, writeMembersFile } from '../../../src/main/process/identity-file.ts';
import { checkIdentity, findTopology, replicasBeforeOpen } from '../../../src/main/process/known-topology.ts';
import { StartError } from '../../../src/main/process/start-error.ts';
import { identityKey } from '../../../src/node/cluster/identity/identity.ts';
import { affiliationKey, affiliationRecord } from '../../../src/node/cluster/state/state-store.ts';
import { encodeTopologyRecord, topologyKey } from '../../../src/node/cluster/topology/topology-storage.ts';
import { LOG_SILENT, type Log } from '../../../src/ports/log.ts';
import type { Storage } from '../../../src/ports/storage.ts';
import { place } from '../../../src/ring/placement.ts';
import { META_PREFIX } from '../../../src/rows/key.ts';
import { withAddresses } from '../../../src/topology/addresses.ts';
import { encodeTopology } from '../../../src/topology/codec.ts';
import { type ChangeKind, Topology } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { ManualStorage } from '../../support/manual-storage.ts';
import { freePortBase } from '../../support/ports.ts';
import { delay, until } from '../../support/wait.ts';

const directories: string[] = [];
after(() => {
  for (const directory of directories) rmSync(directory, { recursive: true });
});
/** Nothing listens on the ports of this base. */
const unusedBase = await freePortBase(10);

function memberOf(i: number, http = unusedBase + 2000 + i) {
  return {
    id: `n${i}`,
    host: '127.0.0.1',
    respPort: unusedBase + i,
    peerPort: unusedBase + 1000 + i,
    httpPort: http,
  };
}

/** Returns the configuration of n1 among n1, n2 and n3 in a new directory, overridden by `values`. */
function configOf(values: Readonly<Record<string, unknown>> = {}): NodeConfig {
  const dataDir = mkdtempSync(join(tmpdir(), 'dure-known-'));
  directories.push(dataDir);
  const members = [1, 2, 3].map((i) => memberOf(i));
  const { config, problems } = loadConfig({
    values: { nodeId: 'n1', clusterName: 'fake', dataDir, members, partitions: 64, ...values },
  });
  assert.deepEqual(problems, []);
  return config!;
}

/** A steady epoch with these nodes, after a change. */
function epochOf(
  epoch: number,
  numbers: readonly number[],
  kind: ChangeKind = 'join',
  nodeId = 'n9',
): Topology {
  const members = numbers.map((i) => ({ ...memberOf(i), zone: 'default', weight: 1 }));
  const read = place(undefined, members, { partitionCount: 64, replicaCount: 3 });
  const gone = kind === 'remove' ? [nodeId] : [];
  const change = { kind, id: 1, nodes: [nodeId], gone, epoch: epoch - 2, beganAt: 0 };
  return new Topology({ epoch, phase: 'steady', members, read, other: undefined, change });
}

const ownId = new FakeNode().cluster.id!;

/** Returns an empty storage, or with a topology that of a member of the cluster of `FakeNode`. */
function storageWith(topology?: Topology, clusterId: string | undefined = topology && ownId): Storage {
  const records = new Map<string, Uint8Array>();
  if (topology !== undefined) records.set(topologyKey, encodeTopologyRecord(encodeTopology(topology)));
  if (clusterId !== undefined) records.set(affiliationKey, affiliationRecord(clusterId));
  return new ManualStorage(true, records);
}

/**
 * Returns the storage of a node that has run before, without an identity copy, as in an earlier release.
 * @param peers the other members that it knew
 */
function usedStorage(...peers: readonly string[]): Storage {
  const keys = [identityKey, ...peers.map((id) => `${META_PREFIX}peer${id}`)];
  return new ManualStorage(true, new Map(keys.map((key) => [key, new Uint8Array(4)])));
}

async function find(
  config: NodeConfig,
  storage: Storage,
  lines: string[] = [],
): Promise<Topology | undefined> {
  const log: Log = { write: (_level, event, fields) => lines.push(`${event} ${JSON.stringify(fields)}`) };
  const { topology } = await findTopology({
    config,
    storage,
    log,
    hasDirectory: true,
    times: { noResponseMsMax: 300, pauseMsMax: 50 },
  });
  return topology;
}

async function refused(found: Promise<unknown>, exitCode: number): Promise<string> {
  const error = await found.then(
    () => assert.fail('the node started'),
    (thrown: unknown) => thrown,
  );
  assert.ok(error instanceof StartError, String(error));
  assert.equal(error.exitCode, exitCode);
  return error.message;
}

describe('a starting node', () => {
  it('bootstraps from its configuration, and uses its stored topology after the first change', async () => {
    const config = configOf();
    assert.equal(await find(config, storageWith()), undefined);
    const identity = JSON.parse(readFileSync(join(config.dataDir, 'identity.json'), 'utf8'));
    assert.deepEqual(identity.members, ['n1 1 default', 'n2 1 default', 'n3 1 default']);
    const stored = epochOf(4, [1, 2, 3, 4]);
    const known = await find(config, storageWith(stored));
    assert.equal(known!.epoch, 4);
    assert.deepEqual(readMembersFile(config)!.members.at(-1), {
      id: 'n4',
      http: `127.0.0.1:${unusedBase + 2004}`,
    });
  });

  it('refuses changed members in the bootstrap epoch, and only warns about them afterwards', async () => {
    const config = configOf();
    await find(config, storageWith());
    const other: NodeConfig = {
      ...config,
      members: [...config.members.slice(0, 2), { ...memberOf(8), zone: 'b', weight: 1 }],
    };
    const message = await refused(find(other, storageWith()), EXIT.failed);
    assert.match(
      message,
      /members had "n3 1 default"[\s\S]*members now have "n8 1 b"[\s\S]*start it with join/,
    );
    const lines: string[] = [];
    assert.equal((await find(other, storageWith(epochOf(4, [1, 2, 3])), lines))!.epoch, 4);
    assert.match(lines.join(), /config-warning .*members lists n8/);
  });

  it('refuses a directory with another node id, cluster name, engine or partition count', async () => {
    const config = configOf();
    checkIdentity(config);
    await find(config, storageWith());
    checkIdentity(config);
    for (const [values, message] of [
      [{ nodeId: 'n2' }, /nodeId was "n1" and is now "n2"/],
      [{ clusterName: 'x' }, /clusterName was "fake" and is now "x"/],
      [{ storage: { engine: 'memory' } }, /storage.engine was "disk" and is now "memory"/],
      [{ partitions: 128 }, /partitions was 64 and is now 128/],
    ] as const) {
      const other = configOf({ ...values, dataDir: config.dataDir });
      assert.throws(() => checkIdentity(other), message);
    }
    const joining = configOf({ partitions: 128, dataDir: config.dataDir, join: ['n9:1'] });
    checkIdentity(joining);
  });

  it('names the disk engine classic-level in identity.json, so that release 0.2.0 opens the directory', async () => {
    const config = configOf({ storage: { engine: 'disk' } });
    await find(config, storageWith());
    const identity = JSON.parse(readFileSync(join(config.dataDir, 'identity.json'), 'utf8'));
    assert.equal(identity.engine, 'classic-level');
    checkIdentity(config);
  });

  it('restores a corrupt identity.json from the database, and still refuses another identity', async () => {
    const config = configOf();
    const path = join(config.dataDir, 'identity.json');
    const storage = usedStorage();
    await find(config, storage);
    const intact = readFileSync(path, 'utf8');
    for (const damaged of [
      '',
      intact.slice(0, 60),
      '\0'.repeat(intact.length),
      'null',
      '[]',
      '{"format":1}',
      undefined,
    ]) {
      const damage = (): void => {
        if (damaged === undefined) rmSync(path, { force: true });
        else writeFileSync(path, damaged);
      };
      for (const [values, message] of [
        [{ nodeId: 'n2' }, /nodeId was "n1" and is now "n2"/],
        [{ partitions: 128 }, /partitions was 64 and is now 128/],
        [{ members: [memberOf(1)] }, /members had "n2 1 default"/],
      ] as const) {
        damage();
        const other = configOf({ ...values, dataDir: config.dataDir });
        checkIdentity(other);
        assert.match(await refused(find(other, storage), EXIT.failed), message);
      }
      damage();
      checkIdentity(config);
      const lines: string[] = [];
      assert.equal(await find(config, storage, lines), undefined);
      assert.match(lines.join(), /identity-restored .*from its copy in the database/);
      assert.equal(readFileSync(path, 'utf8'), intact);
    }
  });

  it('restores identity.json from the configuration for data of an earlier release, unless the data contradicts it', async () => {
    const config = configOf();
    const path = join(config.dataDir, 'identity.json');
    await find(config, usedStorage());
    const intact = readFileSync(path, 'utf8');
    writeFileSync(path, '');
    const lines: string[] = [];
    await find(config, usedStorage(), lines);
    assert.match(lines.join(), /identity-restored .*from the configuration/);
    assert.equal(readFileSync(path, 'utf8'), intact);
    writeFileSync(path, '');
    // The node that wrote this data knew n1 as a peer.
    const message = await refused(find(config, usedStorage('n1')), EXIT.failed);
    assert.match(message, /nodeId is now "n1", which this data records as a different member/);
    // The memory engine also refuses to start beside a database.
    mkdirSync(join(config.dataDir, 'rows'));
    const inMemory = configOf({ dataDir: config.dataDir, storage: { engine: 'memory' } });
    assert.throws(() => checkIdentity(inMemory), /there is a database/);
  });

  it('ignores and rewrites a corrupt members.json', async () => {
    const config = configOf();
    const path = join(config.dataDir, 'members.json');
    await find(config, storageWith(epochOf(4, [1, 2, 3])));
    const intact = readFileSync(path, 'utf8');
    for (const damaged of [
      '',
      intact.slice(0, 60),
      '\0'.repeat(intact.length),
      'null',
      '{"members":[null]}',
    ]) {
      writeFileSync(path, damaged);
      assert.equal(readMembersFile(config), undefined);
      await find(config, storageWith(epochOf(4, [1, 2, 3])));
      assert.equal(readFileSync(path, 'utf8'), intact);
    }
  });

  it('learns a later epoch from a peer, and exits without touching its data if it is no longer a member', async () => {
    const node = new FakeNode();
    await withHttpApi(
      async ({ port }) => {
        const config = configOf({ members: [memberOf(1), memberOf(2, port)] });
        assert.equal(await find(config, storageWith()), undefined, 'the peer is in the bootstrap epoch too');
        node.topology = epochOf(6, [1, 2]);
        assert.equal((await find(config, storageWith()))!.epoch, 6);
        assert.equal(
          (await find(config, storageWith(epochOf(7, [1, 2]))))!.epoch,
          7,
          'its own epoch is later',
        );
        node.topology = epochOf(9, [2, 3]);
        const message = await refused(find(config, storageWith()), EXIT.notMember);
        assert.match(message, /n1 is no longer a member of cluster fake[\s\S]*left unchanged/);
      },
      {},
      node,
    );
    const config = configOf();
    await refused(find(config, storageWith(epochOf(5, [2, 3]))), EXIT.notMember);
    assert.equal(existsSync(join(config.dataDir, 'identity.json')), false);
  });

  it('does not bootstrap again after it lost its disk, but needs the topology from a peer', async () => {
    const node = new FakeNode();
    await withHttpApi(
      async ({ port }) => {
        const members = [memberOf(1)];
        const config = configOf({ members, standalone: false });
        node.topology = epochOf(5, [1, 2]);
        // The cluster grew from one node to two. This node loses its disk while the other is down.
        const grown = epochOf(5, [1, 2]);
        await find(config, storageWith(grown));
        node.dead.add('n1');
        const message = await refused(find(config, storageWith()), EXIT.failed);
        assert.match(message, /could not join[\s\S]*--new-cluster/);
        const file = join(config.dataDir, 'members.json');
        const membersFile = JSON.parse(readFileSync(file, 'utf8'));
        writeFileSync(
          file,
          JSON.stringify({ ...membersFile, members: [{ id: 'n2', http: `127.0.0.1:${port}` }] }),
        );
        assert.equal((await find(config, storageWith()))!.epoch, 5);
        // A node with the memory engine bootstraps again, but only if no peer responds.
        const inMemory = configOf({ members, storage: { engine: 'memory' } });
        await find(inMemory, storageWith(grown));
        assert.equal(await find(inMemory, storageWith()), undefined);
        const path = join(inMemory.dataDir, 'members.json');
        writeFileSync(
          path,
          JSON.stringify({ ...membersFile, members: [{ id: 'n2', http: `127.0.0.1:${port}` }] }),
        );
        assert.equal((await find(inMemory, storageWith()))!.epoch, 5);
      },
      {},
      node,
    );
  });

  it('starts at a new address, unless a node with its id answers at the recorded one', async () => {
    const config = configOf({ members: [{ ...memberOf(1), peerPort: 9 }], standalone: false });
    assert.equal((await find(config, storageWith(epochOf(4, [1, 2]))))!.epoch, 4);
    await withHttpApi(async ({ port }) => {
      const stored = withAddresses(epochOf(4, [1, 2]), [memberOf(1, port)]);
      assert.match(await refused(find(config, storageWith(stored)), EXIT.failed), /^duplicate id/);
    });
  });

  it('adopts no topology of another cluster id, nor does a directory that has no id yet', async () => {
    const node = new FakeNode();
    node.topology = epochOf(9, [2, 3]);
    await withHttpApi(
      async ({ port }) => {
        const settings = { members: [memberOf(1), memberOf(2, port)] };
        assert.equal((await find(configOf(settings), storageWith(epochOf(4, [1, 2]), 'other')))!.epoch, 4);
        assert.equal(await find(configOf(settings), usedStorage()), undefined);
      },
      {},
      node,
    );
  });

  it('does not join with data of its own, and names both clusters', async () => {
    await withHttpApi(async ({ port }) => {
      for (const [storage, own] of [
        [storageWith(undefined, 'other'), 'cluster other'],
        [usedStorage(), 'a cluster that has no id yet'],
      ] as const) {
        const alone = configOf({ members: [memberOf(1)] });
        writeMembersFile(alone, epochOf(1, [1]));
        const message = await refused(find({ ...alone, join: [`127.0.0.1:${port}`] }, storage), EXIT.failed);
        assert.match(message, new RegExp(`belongs to ${own}, but n1 belongs to cluster ${ownId}`));
      }
    });
  });

  it('joins once, and afterwards starts from its stored topology', async () => {
    const node = new FakeNode();
    node.topology = epochOf(6, [1, 2, 3, 4]);
    await withHttpApi(
      async ({ port }) => {
        const self = { nodeId: 'n4', members: [memberOf(4)], partitions: 1024, join: [`127.0.0.1:${port}`] };
        const config = configOf(self);
        assert.equal(replicasBeforeOpen(config, true), 3, 'its data can be rebuilt from other replicas');
        assert.equal((await find(config, storageWith()))!.epoch, 6);
        const identity = JSON.parse(readFileSync(join(config.dataDir, 'identity.json'), 'utf8'));
        assert.equal(identity.partitions, 64, "the partition count is the cluster's");
        checkIdentity(config);
        node.topology = epochOf(8, [1, 2, 3, 4]);
        assert.equal((await find(config, storageWith(epochOf(6, [1, 2, 3, 4]))))!.epoch, 8);
      },
      {},
      node,
    );
    const alone = configOf({ nodeId: 'n4', members: [memberOf(4)], join: [`127.0.0.1:${unusedBase}`] });
    assert.equal((await find(alone, storageWith(epochOf(6, [1, 4]))))!.epoch, 6, 'no peer is up');
    assert.equal(replicasBeforeOpen(alone, true), 2);
  });
});

/** A node that adopts every topology that it is given. */
class LearningNode extends FakeNode {
  learnTopology(topology: Topology): void {
    this.topology = topology;
  }
}

describe('a running node', () => {
  it('polls over HTTP when it reaches no peer, and learns that it was removed', async () => {
    const other = new FakeNode();
    await withHttpApi(
      async ({ port }) => {
        const config = configOf({ join: [`127.0.0.1:${port}`] });
        const node = new LearningNode();
        node.topology = epochOf(4, [1, 2, 3]);
        other.topology = epochOf(7, [2, 3], 'remove', 'n1');
        const watcher = watchTopology(config, node, { write: () => {} }, false, 50);
        node.dead.add('n2');
        await delay(300);
        assert.equal(node.topology.epoch, 4, 'n3 is still reachable');
        node.dead.add('n3');
        assert.deepEqual(await watcher.departed, { kind: 'removed', epoch: 7 });
        watcher.stop();
      },
      {},
      other,
    );
  });

  it('occasionally polls unreachable members although others are reachable, and learns that it was removed', async () => {
    const other = new FakeNode();
    await withHttpApi(
      async ({ port }) => {
        const members = [memberOf(1), memberOf(2, port), memberOf(3)];
        const config = configOf({ members });
        const node = new LearningNode();
        const { epoch, phase, read, change } = epochOf(4, [1, 2, 3]);
        node.topology = new Topology({
          epoch,
          phase,
          members: members.map((member) => ({ ...member, weight: 1, zone: 'z' })),
          read,
          other: undefined,
          change,
        });
        other.topology = epochOf(1004, [2], 'remove', 'n1');
        const watcher = watchTopology(config, node, { write: () => {} }, false, 50);
        await delay(500);
        assert.equal(node.topology.epoch, 4, 'all members are reachable');
        node.dead.add('n2');
        assert.deepEqual(await watcher.departed, { kind: 'removed', epoch: 1004 });
        watcher.stop();
      },
      {},
      other,
    );
  });

  it('ignores the topology of another cluster at the address of a member', async () => {
    const other = new FakeNode();
    other.cluster = { ...other.cluster, id: 'other' };
    other.topology = epochOf(7, [2, 3], 'remove', 'n1');
    await withHttpApi(
      async ({ port }) => {
        const node = new LearningNode();
        node.topology = epochOf(4, [1, 2, 3]);
        for (const id of ['n2', 'n3']) node.dead.add(id);
        const watcher = watchTopology(configOf({ join: [`127.0.0.1:${port}`] }), node, LOG_SILENT, false, 50);
        await delay(600);
        assert.equal(node.topology.epoch, 4);
        other.cluster = node.cluster;
        assert.deepEqual(await watcher.departed, { kind: 'removed', epoch: 7 });
        watcher.stop();
      },
      {},
      other,
    );
  });

  it('writes the members of each epoch to members.json, and learns that it has left', async () => {
    const config = configOf();
    const node = new LearningNode();
    node.topology = epochOf(4, [1, 2, 3]);
    const watcher = watchTopology(config, node, { write: () => {} }, true);
    assert.equal(readMembersFile(config)!.epoch, 4);
    node.topology = epochOf(7, [1, 2, 3, 4]);
    await until(() => readMembersFile(config)!.epoch === 7, 'members.json is updated');
    assert.equal(readMembersFile(config)!.members.length, 4);
    node.topology = epochOf(10, [2, 3], 'leave', 'n1');
    assert.deepEqual(await watcher.departed, { kind: 'left', epoch: 10 });
    watcher.stop();
  });

  it('distinguishes leaving from being removed', () => {
    assert.equal(departureOf(epochOf(5, [1, 2]), 'n1'), undefined);
    assert.equal(departureOf(epochOf(5, [2], 'leave', 'n1'), 'n1')!.kind, 'left');
    assert.equal(departureOf(epochOf(5, [2], 'remove', 'n1'), 'n1')!.kind, 'removed');
    assert.equal(departureOf(epochOf(5, [2], 'leave', 'n3'), 'n1')!.kind, 'removed');
  });
});

describe('a node with join and no stored topology', () => {
  const join = [`127.0.0.1:${unusedBase + 2002}`];
  const storage = { engine: 'memory' };
  const grown = epochOf(7, [1, 2, 3, 4]);

  /** Returns the configuration of a bootstrap node whose cluster has reached `topology`. */
  function bootstrapped(values: Record<string, unknown>, topology = grown): NodeConfig {
    const config = configOf({ join, ...values });
    recordBootstrap(config, undefined, firstTableOf(config, false), LOG_SILENT);
    writeMembersFile(config, topology);
    return config;
  }

  /** Asserts that the node does not start, and that its first log line and its error name the way out. */
  async function needsConfirmation(config: NodeConfig): Promise<void> {
    const lines: string[] = [];
    assert.match(await refused(find(config, storageWith(), lines), EXIT.failed), /--new-cluster/);
    assert.match(lines[0]!, /--new-cluster/);
  }

  it('bootstraps its memory cluster again, and says so, if no member runs', async () => {
    for (const members of [[1, 2, 3], [1]]) {
      const lines: string[] = [];
      const config = bootstrapped({ storage, members: members.map((i) => memberOf(i)) });
      assert.equal(await find(config, storageWith(), lines), undefined);
      assert.match(lines.join(), /cluster-created/);
    }
  });

  it('starts with its disk if the membership has never changed', async () => {
    const config = bootstrapped({});
    writeFileSync(`${config.dataDir}/members.json`, JSON.stringify({ ...readMembersFile(config), epoch: 1 }));
    assert.equal(await find(config, storageWith()), undefined);
    await needsConfirmation({ ...config, partitions: 128 });
  });

  it('needs a confirmation if it had joined, its cluster has disks, or a bootstrap node has left', async () => {
    const joined = bootstrapped({ storage, members: [memberOf(1)] });
    const admitting = epochOf(5, [2, 3]);
    recordBootstrap(joined, admitting, admitting.read, LOG_SILENT);
    const configs = [
      joined,
      configOf({ join }),
      bootstrapped({}),
      bootstrapped({ storage }, epochOf(7, [1, 2])),
    ];
    await Promise.all(configs.map(needsConfirmation));
    for (const config of configs)
      assert.equal(await find(await withNewCluster(config, LOG_SILENT), storageWith()), undefined);
  });

  it('creates no cluster while a member that only members.json names runs, or may', async () => {
    const node = new FakeNode();
    node.topology = grown;
    await withHttpApi(
      async ({ port }) => {
        const config = bootstrapped({ storage });
        const file = readMembersFile(config)!;
        const members = [...file.members, { id: 'n5', http: `127.0.0.1:${port}` }];
        writeFileSync(`${config.dataDir}/members.json`, JSON.stringify({ ...file, members }));
        await needsConfirmation({ ...config, clusterName: 'other' });
        assert.equal(await withNewCluster(config, LOG_SILENT), config);
        assert.equal((await find(config, storageWith()))!.epoch, 7);
      },
      {},
      node,
    );
  });

  it('needs a confirmation if a member has no HTTP port, since that one may still run', async () => {
    const config = bootstrapped({ storage, members: [memberOf(1)] });
    const file = readMembersFile(config)!;
    const members = [...file.members, { id: 'n5', http: '' }];
    writeFileSync(`${config.dataDir}/members.json`, JSON.stringify({ ...file, members }));
    await needsConfirmation(config);
  });

  it('ignores --new-cluster if a busy member answers late', async (test) => {
    await withHttpApi(async ({ port }) => {
      const slow = createServer(async (socket) => {
        socket.on('error', () => {});
        await delay(1600);
        socket.pipe(connect(port, '127.0.0.1').on('error', () => socket.destroy())).pipe(socket);
      });
      test.after(() => slow.close());
      await new Promise<void>((done) => slow.listen(0, '127.0.0.1', done));
      const config = configOf({ join: [`127.0.0.1:${(slow.address() as AddressInfo).port}`] });
      assert.ok((await withNewCluster(config, LOG_SILENT)) === config, 'the flag is ignored');
    });
  });

  it('joins through a former member that has dialled it, although it has no join', async () => {
    const node = new FakeNode();
    node.topology = grown;
    await withHttpApi(
      async ({ port }) => {
        const options = { storage: storageWith(), log: LOG_SILENT, hasDirectory: true };
        const formerMembers = Promise.resolve([`127.0.0.1:${port}`]);
        const config = configOf({ members: [memberOf(1)] });
        assert.equal((await findTopology({ ...options, config, formerMembers })).topology!.epoch, 7);
      },
      {},
      node,
    );
  });
});
