/**
 * `GET /v1/activity`: current client activity on this node, for the status page. It is for administrators, who see the keys and
 * commands that HOTKEYS and SLOWLOG would show them.
 *
 * The node samples activity only while this route is polled (`src/commands/monitoring/activity.ts`).
 */

import type { FastifyInstance } from 'fastify';
import { bytesOf, displayText, utf8Text } from '../../base/bytes.ts';
import type { Statistics } from '../../commands/monitoring/statistics.ts';
import type { CommandLookup } from '../../commands/table/command.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { databaseOf, keyInDatabase } from '../../ring/databases.ts';
import type { Reported } from '../../users/needs.ts';
import type { Authenticator } from './authentication.ts';
import { LIST_POLICIES, needing } from './route-access.ts';
import type { UserNode } from './user-node.ts';

/** The parts of the command dispatcher that this route reads. */
export interface ActivitySources {
  readonly statistics: Statistics;
  readonly table: CommandLookup;
}

/** A command's counters since startup, and its recent latency. */
export interface CommandActivity {
  readonly name: string;
  readonly calls: number;
  readonly failed: number;
  /** Null if the command was not called in the last few seconds. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

/** A hot key, with its reads and writes per second. */
export interface KeyActivity {
  /** Decoded as UTF-8, with invalid bytes replaced. */
  readonly key: string;
  readonly db: number;
  readonly reads: number;
  readonly writes: number;
  /** Set if this node serves it from a copy. */
  readonly isCopied?: true;
}

export interface SlowCommand {
  /** Unix time of the reply, in seconds. */
  readonly at: number;
  readonly milliseconds: number;
  readonly command: string;
  readonly client: string;
}

/** A command whose request or reply was large. */
export interface LargeCommand extends Omit<SlowCommand, 'milliseconds'> {
  readonly bytes: number;
}

export interface ActivityResponse {
  readonly node: string;
  /** Monotonic time in milliseconds, for converting the counters into rates. */
  readonly clockMs: number;
  /** Requests that this node coordinated since startup, from all listeners. */
  readonly reads: number;
  readonly writes: number;
  /** Requests that failed for lack of a quorum, by timeout, or because of overload. */
  readonly failures: number;
  readonly evictions: number;
  /** Redis commands that found their key, and that did not. */
  readonly hits: number;
  readonly misses: number;
  readonly memoryBytes: number;
  /** CPU time since startup. */
  readonly processorMs: number;
  readonly commands: readonly CommandActivity[];
  readonly keys: readonly KeyActivity[];
  /** Newest first. */
  readonly slow: readonly SlowCommand[];
  /** Largest first. */
  readonly large: readonly LargeCommand[];
  /** The user who requested the latest membership change, if this node received that request. */
  readonly changeAskedBy?: { readonly user: string; readonly from: string };
}

const slowCommandsMax = 10;

export function addActivityRoute(
  app: FastifyInstance,
  node: NodeApi,
  authenticator: Authenticator,
  sources: ActivitySources,
): void {
  app.get('/activity', needing(LIST_POLICIES), async (request, reply) => {
    const user = authenticator.nodeFor(request);
    return reply
      .header('cache-control', 'no-store')
      .send({ ...activityResponse(node, user, sources), ...changeRequester(node, authenticator) });
  });
}

function changeRequester(
  { topology }: NodeApi,
  { lastChange }: Authenticator,
): Pick<ActivityResponse, 'changeAskedBy'> {
  if (lastChange === undefined || lastChange.id !== topology.change?.id) return {};
  const { user, from } = lastChange.requester;
  return { changeAskedBy: { user: displayText(user), from } };
}

function activityResponse(
  node: NodeApi,
  user: UserNode,
  { statistics, table }: ActivitySources,
): ActivityResponse {
  const now = node.monotonic();
  const activity = statistics.watch(now);
  const { reads, writes, updates, ...stats } = node.stats();
  const { copiedKeys } = node;
  const cpu = process.cpuUsage();
  const isVisible = (reported: Reported): boolean => user.canSeeLogged(reported);
  return {
    node: node.id,
    clockMs: now,
    reads,
    writes: writes + updates,
    failures: stats.failuresQuorum + stats.failuresDeadline + stats.failuresOverload,
    evictions: stats.evictedKeys,
    hits: statistics.keyspaceHits,
    misses: statistics.keyspaceMisses,
    memoryBytes: process.memoryUsage.rss(),
    processorMs: (cpu.user + cpu.system) / 1000,
    commands: table.all.flatMap(({ index, fullName }): readonly CommandActivity[] => {
      const calls = statistics.calls[index]!;
      if (calls === 0) return [];
      const { p50Ms = null, p99Ms = null } = activity.latencyOf(index) ?? {};
      return [{ name: fullName, calls, failed: statistics.failed[index]!, p50Ms, p99Ms }];
    }),
    keys: activity
      .hotKeys(now)
      .filter(({ key }) => user.canSeeKey(key))
      .map(({ key, ...rates }) => ({
        key: displayText(keyInDatabase(key)),
        db: databaseOf(key),
        ...rates,
        ...(copiedKeys.includes(key) ? ({ isCopied: true } as const) : {}),
      })),
    slow: statistics.slowLog.last(slowCommandsMax, isVisible).map((entry) => {
      const { amount, ...command } = loggedCommand(entry);
      return { ...command, milliseconds: amount / 1000 };
    }),
    large: largest(statistics, table, isVisible),
  };
}

/** Parses a SLOWLOG or COMMANDLOG entry (`src/commands/monitoring/slow-log.ts`). */
function loggedCommand(entry: unknown): Omit<SlowCommand, 'milliseconds'> & { readonly amount: number } {
  const [, at, amount, tokens, client] = entry as [number, number, number, Uint8Array[], string];
  return { at, amount, command: tokens.map(utf8Text).join(' '), client };
}

/**
 * Returns the largest logged requests and replies, one per key. The key is taken to be the command's first
 * argument.
 */
function largest(
  { largeRequests, largeReplies }: Statistics,
  table: CommandLookup,
  isVisible: (reported: Reported) => boolean,
): readonly LargeCommand[] {
  const all = [largeRequests, largeReplies]
    .flatMap((log) => log.last(log.length, isVisible).map(loggedCommand))
    .filter(({ command }) => table.find(bytesOf(command.split(' ')[0]!))?.spec.keys !== undefined)
    .sort((a, b) => b.amount - a.amount);
  const byKey = new Map(all.toReversed().map((each) => [each.command.split(' ')[1], each]));
  return [...byKey.values()]
    .sort((a, b) => b.amount - a.amount)
    .slice(0, slowCommandsMax)
    .map(({ amount, ...command }) => ({ ...command, bytes: amount }));
}
