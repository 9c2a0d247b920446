/**
 * `GET /v1/activity`: what clients do at this node now, for the page at `/`. It names keys and shows commands of all users,
 * so it is for administrators: those who may list the policies, which needs the same rights as SLOWLOG.
 * Asking for it is what makes the node count (`src/commands/monitoring/activity.ts`).
 */

import type { FastifyInstance } from 'fastify';
import { type ByteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import type { CommandLookup } from '../../commands/core/command.ts';
import type { Statistics } from '../../commands/monitoring/statistics.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import type { Reception } from './authentication.ts';

/** What is taken of the dispatcher of commands. */
export interface ActivitySources {
  readonly statistics: Statistics;
  readonly table: CommandLookup;
}

/** A command since the start, and how long it took lately. */
export interface CommandActivity {
  readonly name: string;
  readonly calls: number;
  readonly failed: number;
  /** Null if it was not called in the last seconds. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

/** A key that is asked for often, and how often a second. */
export interface KeyActivity {
  /** As text; bytes that are no UTF-8 are replaced. */
  readonly key: string;
  readonly db: number;
  readonly reads: number;
  readonly writes: number;
}

export interface SlowCommand {
  /** When it was answered, seconds since 1970. */
  readonly at: number;
  readonly milliseconds: number;
  readonly command: string;
  readonly client: string;
}

/** A command whose request or reply was large. */
export interface LargeCommand extends Omit<SlowCommand, 'milliseconds'> {
  readonly bytes: number;
}

export interface ActivityAnswer {
  readonly node: string;
  /** Of a clock that is never set, milliseconds: what is counted since the start becomes a rate by it. */
  readonly clockMs: number;
  /** Requests that this node coordinated since its start, by whatever door they came. */
  readonly reads: number;
  readonly writes: number;
  /** Of these, those that failed: no quorum, too late, too much to do. */
  readonly failures: number;
  readonly evictions: number;
  readonly memoryBytes: number;
  /** Processor time since the start. */
  readonly processorMs: number;
  readonly commands: readonly CommandActivity[];
  readonly keys: readonly KeyActivity[];
  /** The last first. */
  readonly slow: readonly SlowCommand[];
  /** The largest first; left out by an older node. */
  readonly large?: readonly LargeCommand[];
  /** Who asked for the latest change of members, if they asked this node. */
  readonly changeAskedBy?: { readonly user: string; readonly from: string };
}

const slowShown = 10;

/** Adds the route. */
export function addActivity(
  app: FastifyInstance,
  node: NodeApi,
  reception: Reception,
  sources: ActivitySources,
): void {
  app.get('/activity', async (request, reply) => {
    reception.of(request).policies();
    return reply
      .header('cache-control', 'no-store')
      .send({ ...activityAnswer(node, sources), ...askerOfChange(node, reception) });
  });
}

function askerOfChange(
  { topology }: NodeApi,
  { lastChange }: Reception,
): Pick<ActivityAnswer, 'changeAskedBy'> {
  if (lastChange === undefined || lastChange.id !== topology.change?.id) return {};
  const { user, from } = lastChange.asker;
  return { changeAskedBy: { user: textOf(user), from } };
}

function activityAnswer(node: NodeApi, { statistics, table }: ActivitySources): ActivityAnswer {
  const now = node.monotonic();
  const activity = statistics.watch(now);
  const { reads, writes, updates, storage, ...figures } = node.figures();
  const { user, system } = process.cpuUsage();
  return {
    node: node.id,
    clockMs: now,
    reads,
    writes: writes + updates,
    failures: figures.failuresQuorum + figures.failuresDeadline + figures.failuresOverload,
    evictions: storage.evictions,
    memoryBytes: process.memoryUsage.rss(),
    processorMs: (user + system) / 1000,
    commands: table.all.flatMap(({ index, fullName }): readonly CommandActivity[] => {
      const calls = statistics.calls[index]!;
      if (calls === 0) return [];
      const { p50Ms = null, p99Ms = null } = activity.latencyOf(index) ?? {};
      return [{ name: fullName, calls, failed: statistics.failed[index]!, p50Ms, p99Ms }];
    }),
    keys: activity.hotKeys(now).map(({ key, ...rates }) => ({
      key: textOf(keyInDatabase(key)),
      db: databaseOf(key),
      ...rates,
    })),
    slow: statistics.slowLog.last(slowShown).map((shown) => {
      const { amount, ...command } = loggedCommand(shown);
      return { ...command, milliseconds: amount / 1000 };
    }),
    large: largest(statistics, table),
  };
}

function textOf(key: ByteString): string {
  return utf8Text(bytesOf(key));
}

/** An entry of SLOWLOG or COMMANDLOG: see `src/commands/monitoring/slow-log.ts`. */
function loggedCommand(shown: unknown): Omit<SlowCommand, 'milliseconds'> & { readonly amount: number } {
  const [, at, amount, words, client] = shown as [number, number, number, Uint8Array[], string];
  return { at, amount, command: words.map(utf8Text).join(' '), client };
}

/** Of the large requests and replies each key is shown once: it stands behind the name of the command. */
function largest({ largeRequests, largeReplies }: Statistics, table: CommandLookup): readonly LargeCommand[] {
  const all = [largeRequests, largeReplies]
    .flatMap((log) => log.last(log.length).map(loggedCommand))
    .filter(({ command }) => table.find(bytesOf(command.split(' ')[0]!))?.spec.keys !== undefined)
    .sort((a, b) => b.amount - a.amount);
  const byKey = new Map(all.toReversed().map((each) => [each.command.split(' ')[1], each]));
  return [...byKey.values()]
    .sort((a, b) => b.amount - a.amount)
    .slice(0, slowShown)
    .map(({ amount, ...command }) => ({ ...command, bytes: amount }));
}
