/**
 * Metadata of MONITOR, LATENCY, SLOWLOG, COMMANDLOG (from Valkey) and HOTKEYS (from Redis).
 * `src/commands/table/command.ts` documents the fields.
 */

import type { CommandSpec } from '../table/command.ts';
import { container, helpSubcommand } from '../table/containers.ts';
import { type CommandDefinition, commandFamily } from '../table/families.ts';

const common = { complexity: 'O(1)', order: 'free' } as const;
const adminCommand = { ...common, flags: 'admin noscript loading stale' };
const logCommand = { ...adminCommand, flags: 'admin loading stale' };
const onAll = 'request_policy:all_nodes';
const special = `nondeterministic_output ${onAll} response_policy:special`;
const resets = `${onAll} response_policy:all_succeeded`;

const latency = container('latency', '2.8.13', 'A container for latency diagnostics commands', [
  {
    ...adminCommand,
    name: 'latest',
    tips: special,
    summary: 'Return the latest latency samples for all events',
    differs:
      'Per node. The events are `command` (a command took at least `latency-monitor-threshold`, by default 10 ms) and `event-loop` (the process was blocked or not scheduled for that long).',
  },
  {
    ...adminCommand,
    name: 'history',
    syntax: 'event',
    tips: special,
    summary: 'Return timestamp-latency samples for the event',
  },
  {
    ...adminCommand,
    name: 'graph',
    syntax: 'event',
    tips: special,
    summary: 'Return a latency graph for the event',
    differs: 'Prints one line per sample, oldest first.',
  },
  {
    ...adminCommand,
    name: 'histogram',
    since: '7.0.0',
    syntax: '[command]...',
    tips: special,
    summary: 'Return the cumulative distribution of latencies of a subset of commands or all',
    differs:
      'One call in eight is timed, from start to reply, and the counts are scaled up from that sample.',
  },
  {
    ...adminCommand,
    name: 'reset',
    syntax: '[event]...',
    tips: `${onAll} response_policy:agg_sum`,
    summary: 'Reset latency data for one or more events',
  },
  {
    ...adminCommand,
    name: 'doctor',
    tips: special,
    summary: 'Return a human-readable latency report',
  },
  helpSubcommand('2.8.13'),
]);

const slowLogDiffers =
  'Per node. By default it keeps the last 128 commands that took at least 10 ms from start to reply. That includes waiting for other nodes; blocking commands (`BLPOP`) are not logged. Commands that wait for no other node are sampled, one in eight.';

const slowlog = container('slowlog', '2.2.12', 'A container for slow log commands', [
  {
    ...logCommand,
    name: 'get',
    syntax: '[count]',
    tips: `${onAll} nondeterministic_output`,
    summary: 'Return the slow log entries, newest first',
    differs: slowLogDiffers,
  },
  {
    ...logCommand,
    name: 'len',
    tips: `${onAll} response_policy:agg_sum nondeterministic_output`,
    summary: 'Return the number of entries in the slow log',
  },
  {
    ...logCommand,
    name: 'reset',
    tips: resets,
    summary: 'Clear the slow log',
  },
  helpSubcommand('6.2.0'),
]);

const logType = '(type=SLOW|LARGE-REQUEST|LARGE-REPLY)';

const commandlog = container('commandlog', '8.1.0', 'A container for command log commands', [
  {
    ...logCommand,
    name: 'get',
    syntax: `count ${logType}`,
    tips: `${onAll} nondeterministic_output`,
    summary: 'Return the entries of a command log, newest first',
    differs:
      'Per node. `slow` is the same log as `SLOWLOG`. By default, requests and replies of 128 KiB or more are large (`commandlog-request-larger-than`, `commandlog-reply-larger-than`). The size of a long array is estimated. Commands that wait for no other node are sampled, one in eight.',
  },
  {
    ...logCommand,
    name: 'len',
    syntax: logType,
    tips: `${onAll} response_policy:agg_sum nondeterministic_output`,
    summary: 'Return the number of entries in a command log',
  },
  {
    ...logCommand,
    name: 'reset',
    syntax: logType,
    tips: resets,
    summary: 'Clear a command log',
  },
  helpSubcommand('8.1.0'),
]);

const hotkeys = container('hotkeys', '8.6.0', 'A container for hotkeys tracking commands', [
  {
    ...adminCommand,
    name: 'start',
    arity: -5,
    tips: special,
    syntax:
      'METRICS count [CPU] [NET] [COUNT k:integer] [DURATION seconds] [SAMPLE ratio:integer] [SLOTS count slot:integer...]',
    summary: 'Start tracking hot keys',
    differs:
      'Per node. `CPU` measures the time from start to reply, including waiting for other nodes. `SLOTS` may name slots of other nodes.',
  },
  {
    ...adminCommand,
    name: 'stop',
    tips: special,
    summary: 'Stop tracking hot keys, and keep the results',
  },
  {
    ...adminCommand,
    name: 'get',
    tips: special,
    summary: 'Return the hottest keys and the tracking totals',
    differs:
      'Uses the reply format of Redis, and returns null before `HOTKEYS START`. Lists only keys that the user may access.',
  },
  {
    ...adminCommand,
    name: 'reset',
    tips: special,
    summary: 'Discard the hot key results',
  },
  helpSubcommand('8.6.0'),
]);

const monitor: CommandDefinition = {
  ...adminCommand,
  name: 'monitor',
  since: '1.0.0',
  order: 'barrier',
  summary: 'Listen for all requests received by the server in real time',
  differs:
    'Per node. It shows the commands of Redis clients, those of a transaction when they are queued, and not the calls inside a script. A line shows at most 64 KiB of arguments. A user who may not read all keys sees only their own commands.',
};

export const MONITORING_COMMANDS: readonly CommandSpec[] = commandFamily('server', [
  latency,
  slowlog,
  commandlog,
  hotkeys,
  monitor,
]);
