/**
 * Metadata of LATENCY, SLOWLOG, COMMANDLOG (from Valkey) and HOTKEYS (from Redis).
 * `src/commands/core/command.ts` documents the fields.
 */

import type { CommandSpec } from '../core/command.ts';

const asked = { group: 'server', complexity: 'O(1)', order: 'free' } as const;
const ofAdmin = { ...asked, flags: 'admin noscript loading stale', categories: 'admin slow dangerous' };
const ofLog = { ...ofAdmin, flags: 'admin loading stale' };
const onAll = 'request_policy:all_nodes';
const special = `nondeterministic_output ${onAll} response_policy:special`;
const resets = `${onAll} response_policy:all_succeeded`;

/** Builds a container command from its subcommands, and adds HELP. */
function container(
  name: string,
  since: string,
  summary: string,
  subcommands: readonly CommandSpec[],
  helpSince = since,
): CommandSpec {
  const help: CommandSpec = {
    ...asked,
    ...{ name: 'help', arity: 2, flags: 'loading stale', categories: 'slow' },
    ...{ summary: 'Show helpful text about the different subcommands', syntax: '', since: helpSince },
  };
  const own = { arity: -2, flags: '', categories: 'slow', complexity: 'Depends on subcommand', syntax: '' };
  return { name, since, summary, subcommands: [...subcommands, help], group: 'server', ...own };
}

const latency = container('latency', '2.8.13', 'A container for latency diagnostics commands', [
  {
    ...{ ...ofAdmin, name: 'latest', arity: 2, since: '2.8.13', syntax: '', tips: special },
    summary: 'Return the latest latency samples for all events',
    differs:
      'Of this node. Events are `command` (one that took `latency-monitor-threshold`, 10 ms, or more to answer) and `event-loop` (the process was busy with something else, or did not run for so long).',
  },
  {
    ...{ ...ofAdmin, name: 'history', arity: 3, since: '2.8.13', syntax: 'event', tips: special },
    summary: 'Return timestamp-latency samples for the event',
  },
  {
    ...{ ...ofAdmin, name: 'graph', arity: 3, since: '2.8.13', syntax: 'event', tips: special },
    summary: 'Return a latency graph for the event',
    differs: 'A line a sample, the latest last.',
  },
  {
    ...{ ...ofAdmin, name: 'histogram', arity: -2, since: '7.0.0', syntax: '[command]...', tips: special },
    summary: 'Return the cumulative distribution of latencies of a subset of commands or all',
    differs: 'One call in eight is timed, until it was answered; counts are scaled up from those.',
  },
  {
    ...{
      ...ofAdmin,
      name: 'reset',
      arity: -2,
      since: '2.8.13',
      syntax: '[event]...',
      tips: `${onAll} response_policy:agg_sum`,
    },
    summary: 'Reset latency data for one or more events',
  },
  {
    ...{ ...ofAdmin, name: 'doctor', arity: 2, since: '2.8.13', syntax: '', tips: special },
    summary: 'Say in words what is known of latency',
  },
]);

const untilAnswered =
  'Of this node, the last 128 that took 10 ms or more, until they were answered: waiting for other nodes is in it, waiting for an element (`BLPOP`) is not. Of commands that wait for no other node one in eight is timed.';

const slowlog = container(
  'slowlog',
  '2.2.12',
  'A container for slow log commands',
  [
    {
      ...{ ...ofLog, name: 'get', arity: -2, since: '2.2.12', syntax: '[count]' },
      tips: `${onAll} nondeterministic_output`,
      summary: 'Return the commands that took longest to answer, the last first',
      differs: untilAnswered,
    },
    {
      ...{ ...ofLog, name: 'len', arity: 2, since: '2.2.12', syntax: '' },
      tips: `${onAll} response_policy:agg_sum nondeterministic_output`,
      summary: 'Return how many commands are in the slow log',
    },
    {
      ...{ ...ofLog, name: 'reset', arity: 2, since: '2.2.12', syntax: '', tips: resets },
      summary: 'Forget the slow log',
    },
  ],
  '6.2.0',
);

const logType = '(type=SLOW|LARGE-REQUEST|LARGE-REPLY)';

const commandlog = container('commandlog', '8.1.0', 'A container for command log commands', [
  {
    ...{ ...ofLog, name: 'get', arity: 4, since: '8.1.0', syntax: `count ${logType}` },
    tips: `${onAll} nondeterministic_output`,
    summary: 'Return the entries of a command log, the last first',
    differs:
      'Of this node. `slow` is what `SLOWLOG` has; requests and replies are large from 128 KiB on (`commandlog-request-larger-than`, `commandlog-reply-larger-than`). The size of a long list is estimated. Of commands that wait for no other node one in eight is looked at.',
  },
  {
    ...{ ...ofLog, name: 'len', arity: 3, since: '8.1.0', syntax: logType },
    tips: `${onAll} response_policy:agg_sum nondeterministic_output`,
    summary: 'Return how many entries a command log has',
  },
  {
    ...{ ...ofLog, name: 'reset', arity: 3, since: '8.1.0', syntax: logType, tips: resets },
    summary: 'Forget a command log',
  },
]);

const hotkeys = container('hotkeys', '8.6.0', 'A container for hotkeys tracking commands', [
  {
    ...{ ...ofAdmin, name: 'start', arity: -5, since: '8.6.0', tips: special },
    syntax:
      'METRICS count [CPU] [NET] [COUNT k:integer] [DURATION seconds] [SAMPLE ratio:integer] [SLOTS count slot:integer...]',
    summary: 'Begin to count which keys cost most',
    differs:
      'At this node. `CPU` is the time until commands were answered, and waiting for other nodes is in it. Slots of other nodes may be named.',
  },
  {
    ...{ ...ofAdmin, name: 'stop', arity: 2, since: '8.6.0', syntax: '', tips: special },
    summary: 'End the counting; what was counted stays',
  },
  {
    ...{ ...ofAdmin, name: 'get', arity: 2, since: '8.6.0', syntax: '', tips: special },
    summary: 'Return the keys that cost most, and how much was counted',
    differs:
      'As Redis answers it, from `HOTKEYS START` on; null before. Only keys that the user may use are shown.',
  },
  {
    ...{ ...ofAdmin, name: 'reset', arity: 2, since: '8.6.0', syntax: '', tips: special },
    summary: 'Forget what was counted',
  },
]);

export const MONITORING_COMMANDS: readonly CommandSpec[] = [latency, slowlog, commandlog, hotkeys];
