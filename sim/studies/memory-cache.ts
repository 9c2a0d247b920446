/**
 * Runs of the memory engine in which a member stays away until the tombstones of evictions reach their limit.
 *
 * If every key may be evicted, the cluster must flush itself and refuse no write. Otherwise it must not flush, and must
 * keep every protected key. In both cases no deleted or overwritten value may return with the member, and a hash must
 * be whole or absent. These runs are separate because a flush would void the oracles of the ordinary ones.
 */

import { MemoryStorage } from '../../src/adapters/storage/memory-storage.ts';
import { Prng } from '../../src/base/prng.ts';
import { EVICTION_POLICIES } from '../../src/node/api/eviction.ts';
import { NODE_LIMITS_DEFAULT, type NodeOptions } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { PolicyTable, policyFor } from '../../src/policy/policy.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { smallParts } from '../plans/collection-plan.ts';
import { drawPlan } from '../plans/plan.ts';
import { simMembers, simOptions } from '../run.ts';
import { Cluster, type NodeFactory } from '../world/cluster.ts';
import { type CommandLine, type Reply, sendPipeline } from '../world/resp.ts';
import { Schedule } from '../world/schedule.ts';
import { Trace } from '../world/trace.ts';

const bytesMax = 32 * 1024;
/** The part of it that is left when a flush begins lasts longer than a flush that waits for a silent member. */
const tombstoneBytesMin = 192 * 1024;
const keysPerSecond = 100;
const outageMs = 15_000;
const fieldCount = 6;
const timeoutMs = 3000;
const horizonMarginMs = 5000;
/** Longer than any run. */
const ttlMs = String(86_400_000);

/** What keeps some keys from eviction. */
type Protection = 'nothing' | 'prefix' | 'volatile';

/** A write whose leader changes is in doubt if it also meets a flush, or a refusal. */
const refused = /^(OOM|UNKNOWN) the tombstones/;
const mayFailWith: Readonly<Record<Protection, RegExp>> = {
  nothing: /^UNKNOWN the leader of the slot changed/,
  prefix: refused,
  volatile: refused,
};

export interface MemoryCacheResult {
  readonly description: string;
  readonly findings: readonly string[];
}

interface CacheKey {
  readonly name: string;
  readonly isHash: boolean;
  /** True once a request to change it was sent. */
  isChanged: boolean;
  /** True once that request was acknowledged. The first value must then never be read again. */
  isSuperseded: boolean;
}

export function runMemoryCache(seed: number): MemoryCacheResult {
  return new MemoryCacheRun(seed).execute();
}

class MemoryCacheRun {
  readonly #schedule = new Schedule();
  readonly #prng: Prng;
  readonly #protection: Protection;
  readonly #options: (index: number) => NodeOptions;
  readonly #cluster: Cluster;
  /** The keys whose creation was acknowledged. */
  readonly #keys: CacheKey[] = [];
  readonly #protectedKeys: string[] = [];
  readonly #findings: Set<string> = new Set();
  #created = 0;
  #pending = 0;
  #flushes = 0;
  #errors = 0;

  constructor(seed: number) {
    const prng = new Prng(seed ^ 0x3ca5);
    const protection = prng.pick<Protection>(['nothing', 'nothing', 'prefix', 'volatile']);
    const { r, w, strict } = policyFor(prng.pick(['PA/EC', 'PC/EC'] as const), 3);
    const plan = drawPlan(seed, { nodes: [3, 3, 5], n: 3, r, w, strict, faultFree: true });
    const family = protection === 'volatile' ? 'volatile' : 'allkeys';
    const policy = prng.pick(EVICTION_POLICIES.filter((name) => name.startsWith(family)));
    const rules =
      protection === 'prefix' ? [{ prefix: 'safe:', policy: { r, w, strict, evict: false } }] : [];
    const parts = prng.chance(0.5) ? smallParts(seed, 200) : undefined;
    this.#prng = prng;
    this.#protection = protection;
    this.#options = (index) => {
      const options = simOptions(plan, index);
      const limits = {
        ...NODE_LIMITS_DEFAULT,
        memoryBudgetBytes: 0,
        tombstoneBytesMin,
        horizonMarginMs,
        parts,
      };
      const policies = new PolicyTable({ r, w, strict }, rules, 3);
      return { ...options, limits, policies, sizeLimit: { bytesMax, policy } };
    };
    const config = {
      seed,
      ids: simMembers(plan.nodes).map(({ id }) => id),
      clocks: plan.clocks,
      network: { ...plan.network, tailShare: 0, queueFramesMax: 10_000 },
      disk: plan.disk,
      optionsOf: this.#options,
      tickUs: 5000,
      iterationUs: plan.iterationUs,
    };
    this.#cluster = new Cluster(this.#schedule, new Trace(), config, this.#factory);
  }

  /** Creates nodes with the memory engine in place of their disk. */
  readonly #factory: NodeFactory = (options, ports) => {
    const write = (_: unknown, event: string): void => {
      if (event === 'cache-flushed') this.#flushes++;
    };
    return new Node(options, { ...ports, storage: new MemoryStorage(ports), log: { write } });
  };

  execute(): MemoryCacheResult {
    const { machines, network } = this.#cluster;
    const absent = machines.length - 1;
    for (const { index } of machines) this.#cluster.start(index);
    this.#advance(1500);
    this.#load(this.#prng.between(1000, 9000));
    const outage = this.#prng.pick(['cut', 'frozen', 'killed'] as const);
    if (outage === 'killed') this.#cluster.crash(absent);
    else if (outage === 'frozen') this.#cluster.freeze(absent);
    else {
      for (let other = 0; other < absent; other++) {
        network.block(other, absent);
        network.block(absent, other);
      }
    }
    this.#load((outageMs * machines.length) / 3);
    network.healAll();
    this.#cluster.thaw(absent);
    this.#cluster.start(absent);
    this.#load(1000);
    this.#advance(20_000);
    this.#check();
    const { policies, sizeLimit } = this.#options(0);
    const setting = `${machines.length} nodes, ${policies.defaultPolicy.strict ? 'strict, ' : ''}${sizeLimit!.policy}`;
    return {
      description: `${setting}, protected: ${this.#protection}, one ${outage}: ${this.#flushes} flushes, ${this.#errors} errors`,
      findings: [...this.#cluster.faults, ...this.#findings],
    };
  }

  /** Creates, changes and reads keys for so long. */
  #load(forMs: number): void {
    for (const end = this.#schedule.now + forMs * 1000; this.#schedule.now < end;) {
      this.#create();
      if (this.#keys.length > 0) {
        this.#change(this.#recentKey());
        this.#read(this.#recentKey());
      }
      this.#advance(this.#prng.between(1, 2000 / keysPerSecond));
    }
  }

  /** Returns a key that may or may not have been evicted yet. */
  #recentKey(): CacheKey {
    return this.#keys.at(-this.#prng.between(1, Math.min(100, this.#keys.length)))!;
  }

  #create(): void {
    const name = `cache:${this.#created++}`;
    if (this.#protection !== 'nothing' && this.#created % 100 === 1)
      this.#send([['SET', `safe:${name}`, 'kept']], () => this.#protectedKeys.push(`safe:${name}`));
    const isHash = this.#prng.chance(0.2);
    const fields = Array.from({ length: fieldCount }, (_, at) => [`field${at}`, 'first'.padEnd(50)]);
    const commands = isHash
      ? [['MULTI'], ['HSET', name, ...fields.flat()], ['PEXPIRE', name, ttlMs], ['EXEC']]
      : [['SET', name, 'first'.padEnd(200), 'PX', ttlMs]];
    this.#send(commands, () => this.#keys.push({ name, isHash, isChanged: false, isSuperseded: false }));
  }

  #change(key: CacheKey): void {
    if (key.isChanged || this.#prng.chance(0.5)) return;
    key.isChanged = true;
    const isDelete = key.isHash || this.#prng.chance(0.5);
    const command = isDelete ? ['DEL', key.name] : ['SET', key.name, 'second', 'PX', ttlMs];
    this.#send([command], () => {
      key.isSuperseded = true;
    });
  }

  /** @param prefix of the command, such as a policy */
  #read({ name, isHash, isSuperseded }: CacheKey, prefix: CommandLine = [], at?: number): void {
    const onReply = (reply: Reply): void => {
      const values = [reply ?? []].flat();
      if (isHash && values.length !== 0 && values.length !== 2 * fieldCount)
        this.#findings.add(`${name} has ${values.length / 2} of ${fieldCount} fields`);
      if (isSuperseded && at !== undefined && String(values.at(-1)).startsWith('first'))
        this.#findings.add(`${name} has its first value, although it was deleted or overwritten`);
    };
    this.#send([[...prefix, isHash ? 'HGETALL' : 'GET', name]], onReply, at);
  }

  /** Calls `done` with the last reply, unless that is an error. By default, sends to a node that has no fault. */
  #send(commands: readonly CommandLine[], done: (reply: Reply) => void, at?: number): void {
    const { machines } = this.#cluster;
    const answered = (replies: readonly Reply[]): void => {
      const reply = replies.at(-1)!;
      const error = [reply].flat().find((each) => each instanceof ErrorReply);
      this.#pending--;
      if (error === undefined) done(reply);
      else if (at === undefined && mayFailWith[this.#protection].test(error.text)) this.#errors++;
      else this.#findings.add(`${commands.at(-1)![0]} failed: ${error.text}`);
    };
    this.#pending++;
    this.#cluster.input(machines[at ?? this.#prng.below(machines.length - 1)]!, (node) =>
      sendPipeline(node, [{ commands, done: answered }], { timeoutMs }),
    );
  }

  /** Reads from all replicas, through the member that was away. */
  #check(): void {
    const absent = this.#cluster.machines.length - 1;
    const fromAll = ['DURE.WITH', 'R=3', 'W=3', 'DO'];
    for (const key of this.#keys) this.#read(key, fromAll, absent);
    for (const name of this.#protectedKeys) {
      const onReply = (reply: Reply): void => {
        if (reply !== 'kept') this.#findings.add(`${name} is protected, and is gone`);
      };
      this.#send([[...fromAll, 'GET', name]], onReply, absent);
    }
    this.#send([['SET', 'cache:last', 'value', 'PX', ttlMs]], () => {}, absent);
    this.#advance(2 * timeoutMs);
    if (this.#pending > 0) this.#findings.add(`${this.#pending} commands were never answered`);
    if (this.#protection === 'nothing' ? this.#flushes === 0 : this.#errors === 0)
      this.#findings.add('the tombstones never reached their limit');
    if (this.#protection !== 'nothing' && this.#flushes > 0)
      this.#findings.add('a cache with protected keys was flushed');
  }

  #advance(ms: number): void {
    this.#schedule.runUntil(this.#schedule.now + ms * 1000);
  }
}
