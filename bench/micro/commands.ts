/**
 * What commands cost a cluster in processor time, beside another checkout: three nodes of each in this process, without sockets and disks.
 *
 * `node bench/micro/commands.ts --before CHECKOUT [--works HSET,INCR] [--policy PC/EC] [--keys N] [--slices N]`
 *
 * The two take turns every few hundred commands, so that what else the machine does disturbs both alike: the ratio is that of the medians'
 * pairs. Both are warm. In nodes of their own what the kernel, sockets and the disk take comes on top.
 */

import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Prng } from '../../src/base/prng.ts';
import { disablePretenuring } from '../../src/main/process/v8-tuning.ts';
import type { NodeId } from '../../src/ports/transport.ts';

const own = fileURLToPath(new URL('../..', import.meta.url));
const ids: readonly NodeId[] = ['n1', 'n2', 'n3'];
const connections = 64;
const sliceCommands = 600;

const { values } = parseArgs({
  options: {
    before: { type: 'string' },
    works: { type: 'string', default: 'SET,INCR,HSET,SADD,ZADD,LPUSH+RPOP,HGETALL,EVAL' },
    policy: { type: 'string', default: 'PA/EC' },
    keys: { type: 'string', default: '5000' },
    slices: { type: 'string', default: '16' },
  },
});
disablePretenuring();
const keys = Number(values.keys);
const random = new Prng(1);
const below = (end: number): number => random.u32() % end;

const small = 'twenty bytes of text';
const large = 'x'.repeat(1024);
const fields = Array.from({ length: 20 }, (_, at) => [`field${at}`, small]).flat();
const script = "redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])";

/** The commands of an operation, sent together. */
const works: Readonly<Record<string, (key: number) => readonly (readonly string[])[]>> = {
  GET: (key) => [['GET', `num:${key}`]],
  MGET: () => [['MGET', ...Array.from({ length: 10 }, () => `num:${below(keys)}`)]],
  SET: (key) => [['SET', `key:${key}`, large]],
  INCR: (key) => [['INCR', `num:${key}`]],
  'SET NX': (key) => [['SET', `lck:${key}:${below(1000)}`, small, 'NX', 'PX', '60000']],
  HSET: (key) => [['HSET', `hsh:${key}`, `field${below(100)}`, small]],
  SADD: (key) => [['SADD', `set:${key}`, `member${below(100)}`]],
  ZADD: (key) => [['ZADD', `zst:${key}`, String(below(100)), `member${below(100)}`]],
  'LPUSH+RPOP': (key) => [
    ['LPUSH', `lst:${key}`, small],
    ['RPOP', `lst:${key}`],
  ],
  HGETALL: (key) => [['HGETALL', `all:${key}`]],
  fill: (key) => [['HSET', `all:${key}`, ...fields]],
  // What clients ask when they connect.
  INFO: () => [['INFO']],
  SLOTS: () => [['CLUSTER', 'SLOTS']],
  COMMAND: () => [['COMMAND']],
  EVAL: (key) => [['EVAL', script, '1', `key:${key}`, large]],
};

/** Carries out so many operations. @returns processor time of each, microseconds */
type Run = (work: string, count: number) => number;

async function clusterOf(source: string): Promise<Run> {
  const load = async (path: string): Promise<unknown> => await import(`${source}/${path}`);
  const { Node } = (await load('src/node/node.ts')) as typeof import('../../src/node/node.ts');
  const { place } = (await load('src/ring/placement.ts')) as typeof import('../../src/ring/placement.ts');
  const { PolicyTable, policyFor } = (await load(
    'src/policy/policy.ts',
  )) as typeof import('../../src/policy/policy.ts');
  const { NODE_LIMITS_DEFAULT } = (await load(
    'src/node/api/options.ts',
  )) as typeof import('../../src/node/api/options.ts');
  const { OPERATIONS, SCRIPTS } = (await load(
    'test/support/scripts.ts',
  )) as typeof import('../../test/support/scripts.ts');
  const { encoded, FakeClient, FakeServerContext } = (await load(
    'test/support/fake-server.ts',
  )) as typeof import('../../test/support/fake-server.ts');
  const { Dispatcher } = (await load(
    'src/commands/dispatcher.ts',
  )) as typeof import('../../src/commands/dispatcher.ts');
  const { MemoryStorage } = (await load(
    'src/adapters/storage/memory-storage.ts',
  )) as typeof import('../../src/adapters/storage/memory-storage.ts');

  const clock = { wall: () => Date.now(), monotonic: () => performance.now() };
  const members = ids.map((id) => ({
    ...{ id, host: '127.0.0.1', respPort: 0, peerPort: 0, httpPort: 0 },
    ...{ zone: 'z', weight: 1 },
  }));
  const table = place(undefined, members, { partitionCount: 1024, replicaCount: ids.length });
  const policy = policyFor(values.policy as Parameters<typeof policyFor>[0], ids.length);
  const frames: { readonly from: NodeId; readonly to: NodeId; readonly frame: Uint8Array }[] = [];
  const awake: Set<NodeId> = new Set();
  const nodes = new Map(
    ids.map((id, at) => {
      const transport = {
        bootId: at + 1,
        send: (to: NodeId, frame: Uint8Array) => frames.push({ from: id, to, frame: frame.slice() }) > 0,
        setPeers: () => {},
        reset: (peer: NodeId, reason: string) => console.error(`${id} cut off ${peer}: ${reason}`),
      };
      const node = new Node(
        {
          ...{ id, clusterName: 'bench', members, table, durability: 'interval', updates: OPERATIONS },
          crossSlot: 'atomic',
          policies: new PolicyTable(policy, [], ids.length),
          limits: { ...NODE_LIMITS_DEFAULT, requestTimeoutMs: 60_000 },
        },
        {
          ...{ clock, random, transport, storage: new MemoryStorage({ random }) },
          log: { write: () => {} },
          eventLoop: { wake: () => awake.add(id) },
        },
      );
      node.start(() => {});
      return [id, node] as const;
    }),
  );
  for (const [id, node] of nodes) for (const peer of ids) if (peer !== id) node.peerUp(peer);

  let tickAt = 0;
  const turn = (): void => {
    if (clock.monotonic() >= tickAt) {
      for (const node of nodes.values()) node.tick();
      tickAt = clock.monotonic() + 5;
    }
    for (const { from, to, frame } of frames.splice(0)) nodes.get(to)!.frame(from, frame);
    for (const id of [...awake]) {
      awake.delete(id);
      nodes.get(id)!.endIteration();
    }
  };
  const dispatchers = [...nodes.values()].map(
    (node) => new Dispatcher(node, new FakeServerContext(), SCRIPTS),
  );
  const serverContext = new FakeServerContext();
  const clients = Array.from(
    { length: connections },
    (_, at) => new FakeClient(dispatchers[at % ids.length]!, serverContext),
  );
  while (clients.some((client) => client.ask('EXISTS ready').includes('LOADING'))) turn();

  return (work, count) => {
    const commandsOf = works[work]!;
    const began = process.cpuUsage();
    const underway = clients.map((client) => ({ client, answers: [] as ReturnType<typeof client.send>[] }));
    let left = count;
    for (let waiting = 1; left > 0 || waiting > 0; turn()) {
      waiting = 0;
      for (const one of underway) {
        if (one.answers.some(({ pending }) => pending)) {
          waiting++;
          continue;
        }
        for (const { reply } of one.answers) encoded(reply!, 2);
        one.answers = [];
        if (left === 0) continue;
        left--;
        waiting++;
        const { session } = one.client;
        const commands = commandsOf(work === 'fill' ? left : below(keys));
        for (const [at, command] of commands.entries()) {
          session.hasMoreInput = at < commands.length - 1;
          one.answers.push(one.client.send(command));
        }
        session.inputEnded?.();
      }
    }
    const { user, system } = process.cpuUsage(began);
    return (user + system) / count;
  };
}

function median(numbers: readonly number[]): number {
  return numbers.toSorted((a, b) => a - b)[numbers.length >> 1]!;
}

const sources = [...(values.before === undefined ? [] : [resolve(values.before)]), resolve(own)];
const runs: Run[] = [];
for (const source of sources) runs.push(await clusterOf(source));
console.log(`| command | ${values.before === undefined ? '' : 'before, µs | '}µs | ratio |`);
for (const work of values.works.split(',')) {
  for (const run of runs) {
    if (work === 'HGETALL') run('fill', keys);
    run(work, 4 * sliceCommands);
  }
  const times: number[][] = runs.map(() => []);
  for (let slice = 0; slice < Number(values.slices); slice++) {
    const turns = [...runs.keys()];
    for (const at of slice % 2 === 0 ? turns : turns.reverse())
      times[at]!.push(runs[at]!(work, sliceCommands));
  }
  const ratio = median(times[0]!.map((time, slice) => times.at(-1)![slice]! / time));
  console.log(
    `| ${work} | ${times.map((each) => median(each).toFixed(0)).join(' | ')} | ${ratio.toFixed(2)} |`,
  );
}
process.exit(0);
