/**
 * A user's program that uses every type that the first release exports. The type check compiles it against the present
 * code, and `surface.test.ts` against the release. A change that this file must follow would therefore break users'
 * programs too.
 */

import type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  CallOptions,
  ClientErrorCode,
  ClientEvents,
  ClientMetrics,
  CloseOptions,
  Codec,
  ConnectOptions,
  Consistency,
  ConsistencyNumbers,
  ConsistencyPreset,
  Context,
  GetOptions,
  LatencySummary,
  Listener,
  NearCacheOptions,
  Outcome,
  PutOptions,
  Resolver,
  RetryBudgetOptions,
  ScanOptions,
  SpaceOptions,
  UpdateOptions,
  Versions,
  VersionsOptions,
  WriteOptions,
} from '../../client/index.ts';
import { bytesCodec, type Client, connect, jsonCodec, type Space, textCodec } from '../../client/index.ts';
import type {
  Log,
  LogFields,
  LogLevel,
  MemberOptions,
  MemberView,
  NodeEvents,
  NodeFigures,
  NodeMetrics,
  NodeOptions,
  NodeStatus,
  Peeked,
  PolicyOption,
  PolicyRuleOption,
} from '../../embed/index.ts';
import { createNode, DureError, type EmbeddedNode, type LocalSpace } from '../../embed/index.ts';

export interface Cart {
  readonly items: readonly string[];
}

const merge: Resolver<Cart> = (carts) => ({ items: carts.flatMap(({ items }) => items) });
const codec: Codec<Cart> = {
  encode: (cart) => new TextEncoder().encode(cart.items.join()),
  decode: (bytes) => ({ items: new TextDecoder().decode(bytes).split(',') }),
};
const preset: ConsistencyPreset = 'PA/EC';
const numbers: ConsistencyNumbers = { preset, r: 1, w: 3, quorum: 'strict', conflicts: 'siblings' };
const consistency: Consistency = numbers;
const call: CallOptions = { signal: AbortSignal.timeout(50), deadlineMs: 100 };
const budget: RetryBudgetOptions = { share: 0.1, reserve: 10, attemptsMax: 3 };
const nearCache: NearCacheOptions = { entriesMax: 10, bytesMax: 1024, ttlMs: 500 };
const space: SpaceOptions<Cart> = { codec, merge, consistency, ttlMs: 1000, repeatWrites: false };
const closing: CloseOptions = { graceMs: 10 };

const options: ConnectOptions<Cart> = {
  nodes: ['127.0.0.1:6371'],
  password: 'secret',
  codec: jsonCodec<Cart>(),
  merge,
  consistency: 'PC/EC',
  repeatWrites: true,
  deadlineMs: 100,
  retryBudget: budget,
  nearCache,
  routing: 'any',
  connectionsPerNode: 2,
  callsMax: 10,
  inFlightMax: 10,
  outboxBytesMax: 1024,
  connectTimeoutMs: 10,
  pingIntervalMs: 10,
  silenceMsMax: 10,
  topologyRefreshMs: 10,
  clientName: 'shop',
};

/** Uses the API that the client and an embedded node share. */
export async function shop(carts: Space<Cart>, context: Context): Promise<number> {
  const get: GetOptions<Cart> = { ...call, merge, consistency, fresh: true };
  const write: WriteOptions = { ...call, consistency, context, repeat: false };
  const put: PutOptions = { ...write, ttlMs: 10 };
  const update: UpdateOptions<Cart> = { ...call, merge, consistency, ttlMs: 10, repeat: true };
  const all: VersionsOptions = { consistency };
  const scan: ScanOptions = { prefix: 'a', count: 10 };
  const batch: BatchOptions = { ...call, consistency };
  const cart: Cart | undefined = await carts.get('1', get);
  await carts.put('1', { items: [] }, put);
  await carts.delete('1', write);
  const written: Cart = await carts.update('1', (found) => found ?? { items: [] }, update);
  const versions: Versions<Cart> = await carts.getVersions('1', all);
  const lines: BatchOperation<Cart>[] = [
    { get: 'a' },
    { put: 'a', value: written, ttlMs: 10, context: versions.context },
    { delete: 'a', context },
  ];
  const results: BatchResult<Cart>[] = await carts.batch(lines, batch);
  for (const result of results) if (!result.ok) throw result.error;
  for await (const key of carts.scan(scan)) console.log(key.length, carts.prefix);
  return (cart?.items.length ?? 0) + versions.values.length;
}

function describeError(error: unknown): string {
  if (!(error instanceof DureError)) throw error;
  const outcome: Outcome = error.outcome;
  const codes: ClientErrorCode[] = [
    'deadline-exceeded',
    'aborted',
    'closed',
    'overloaded',
    'connection-lost',
  ];
  codes.push('unreachable', 'codec', 'merge', 'protocol', 'invalid');
  return `${outcome} ${error.retryable} ${codes.some((code) => code === error.code)} ${error.message}`;
}

function counted(metrics: ClientMetrics): number {
  const latency: LatencySummary = metrics.latency;
  return metrics.requests + metrics.failures + metrics.retries + metrics.hopsSaved + latency.p99Ms;
}

export async function remote(): Promise<void> {
  const client: Client<Cart> = await connect(options);
  const lost: Listener<ClientEvents['disconnected']> = ({ node, reason }) => console.log(node, reason);
  const off: () => void = client.on('disconnected', lost);
  client.on('connected', ({ node }) => console.log(node));
  client.on('topology', ({ nodes }) => console.log(nodes.length));
  client.on('retry', ({ attempt, code, node, delayMs }) => console.log(attempt, code, node, delayMs));
  off();
  const texts: Space<string> = client.space('t:', { codec: textCodec });
  const bytes: Space<Uint8Array> = client.space('b:', { codec: bytesCodec });
  await texts.put('a', 'b').catch(describeError);
  const { context } = await bytes.getVersions('a');
  await shop(client.space('cart:', space), context);
  console.log(counted(client.metrics()));
  await client.close(closing);
}

const members: MemberOptions[] = [
  { id: 'a', peerPort: 7001 },
  { id: 'b', host: 'b.example', peerPort: 7001, respPort: 6371, httpPort: 8371, zone: 'east', weight: 2 },
];
const words: PolicyOption = 'PA/EL TTL=1h';
const policies: PolicyRuleOption[] = [
  { prefix: 'page:', policy: words },
  {
    prefix: 'cart:',
    policy: {
      policy: 'PA/EC',
      r: 2,
      w: 2,
      quorum: 'strict',
      conflicts: 'siblings',
      siblingsRead: 'error',
      ttl: '1h',
    },
  },
];
const log: Log = {
  write: (level: LogLevel, event: string, fields?: LogFields) => console.log(level, event, fields?.peer),
};
const node: NodeOptions<Cart> = {
  nodeId: 'a',
  clusterName: 'shop',
  members,
  dataDir: '/var/lib/shop',
  bind: '0.0.0.0',
  replicas: 3,
  partitions: 1024,
  policy: 'PA/EL',
  policies,
  storage: { durability: 'always', cacheBytes: '64MiB', syncIntervalMs: 1000 },
  limits: { requestTimeoutMs: '500ms', pairBytesMax: 65_536 },
  http: { api: false, hosts: ['shop.example'] },
  password: 'secret',
  log,
  acceptStorageLoss: false,
  codec,
  merge,
  consistency,
  ttlMs: 1000,
  repeatWrites: false,
  deadlineMs: 100,
  retryBudget: budget,
  callsMax: 10,
};
export const joining: NodeOptions<Cart> = {
  nodeId: 'c',
  memory: true,
  join: ['http://10.0.0.1:8371'],
  host: '10.0.0.3',
  zone: 'c',
  weight: 1,
  ports: { resp: 6371, http: 8371, peer: 7371 },
};

function inspect(found: EmbeddedNode<Cart>): number {
  const status: NodeStatus = found.status();
  const figures: NodeFigures = found.figures();
  const metrics: NodeMetrics = found.metrics();
  const [first]: readonly MemberView[] = found.members();
  const reasons = status.reasons.map(
    ({ code, what, meaning, action }) => `${code} ${what} ${meaning} ${action}`,
  );
  const isWell: boolean =
    status.verdict === 'well' && status.settled && first!.live && first!.status === 'alive';
  return (
    figures.framesSent +
    figures.reads +
    metrics.localReads +
    metrics.requests +
    reasons.length +
    Number(isWell)
  );
}

export async function embedded(): Promise<void> {
  const found: EmbeddedNode<Cart> = await createNode(node);
  const failed: Listener<NodeEvents['failed']> = ({ reason }) => console.error(reason);
  found.on('failed', failed);
  found.on('member', ({ id, live, reason }) => console.log(id, live, reason));
  found.on('alarm', ({ event, fields }) => console.log(event, fields));
  found.on('closed', ({ reason }) => console.log(reason));
  const isLinked: boolean = await found.linked(100);
  const carts: LocalSpace<Cart> = found.space<Cart>('cart:', space);
  const peeked: Peeked<Cart> | undefined = carts.peek('1');
  const { acknowledged, missed } = await found.setPolicy('cart:', { policy: 'PA/EC', conflicts: 'siblings' });
  await found.setPolicy('cart:', undefined);
  const { context } = await carts.getVersions('1');
  console.log(isLinked, peeked?.value?.items, acknowledged.length, missed.length, found.holds('1'), found.id);
  console.log(await shop(carts, context), inspect(found));
  await found.close(closing);
}
