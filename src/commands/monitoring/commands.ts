/** Latency and load diagnostics: LATENCY, SLOWLOG, COMMANDLOG and HOTKEYS. */

import { byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import { formatDuration } from '../../base/format.ts';
import type { Histogram } from '../../base/histogram.ts';
import { memoized } from '../../base/memoized.ts';
import { type ErrorReply, MapReply, mapReply, OK, type RespValue, VerbatimReply } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { type Call, type Command, type HandlerTable, replying } from '../table/command.ts';
import { KeyUsage, type KeyUsageOptions } from './key-usage.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

const errorCount = errorReply('ERR count should be greater than or equal to -1');
const errorType = errorReply('ERR type should be one of the following: slow, large-request, large-reply');
const logCountDefault = 10;

/** Returns the log entries that the user may see. */
function logEntries(call: Call, log: CallLog, given: Uint8Array | undefined): RespValue {
  const count = given === undefined ? logCountDefault : clampedIntegerOf(given, errorCount);
  if (count < -1) refuse(errorCount);
  const { session, command } = call;
  return log.last(count === -1 ? log.length : count, (entry) =>
    session.account.canSeeReported(entry, command),
  );
}

function logOf({ statistics }: { readonly statistics: Statistics }, type: Uint8Array): CallLog {
  if (isWord(type, 'SLOW')) return statistics.slowLog;
  if (isWord(type, 'LARGE-REQUEST')) return statistics.largeRequests;
  return isWord(type, 'LARGE-REPLY') ? statistics.largeReplies : refuse(errorType);
}

function clearing(log: (call: Call) => CallLog): (call: Call) => void {
  return (call) => {
    log(call).clear();
    call.reply(OK);
  };
}

function latestSamples({ context }: Call): RespValue {
  const { latencyEvents: events } = context.statistics;
  return events.names.map((name) => {
    const { at, milliseconds } = events.samplesOf(name).at(-1)!;
    return [name, at, milliseconds, events.maxOf(name)];
  });
}

function graph({ context, args, data }: Call): RespValue {
  const name = utf8Text(args[2]!);
  const samples = context.statistics.latencyEvents.samplesOf(name);
  if (samples.length === 0) refuse(errorReply(`ERR No samples available for event '${name}'`));
  const max = Math.max(...samples.map(({ milliseconds }) => milliseconds));
  const lines = samples.map(({ at, milliseconds }) => {
    const ago = formatDuration(data.wall() - at * 1000).padStart(7);
    return `${ago} ago ${'#'.repeat(Math.max(1, Math.round((milliseconds / max) * 40)))} ${milliseconds} ms\n`;
  });
  return new VerbatimReply(lines.join(''));
}

function doctor({ context }: Call): RespValue {
  const { latencyEvents: events } = context.statistics;
  if (events.names.length === 0) {
    return new VerbatimReply(
      `Nothing took ${events.thresholdMs} ms or more since the last reset. LATENCY HISTOGRAM shows the latency of each command.\n`,
    );
  }
  const summaries = events.names.map((name) => {
    const samples = events.samplesOf(name);
    const mean = samples.reduce((sum, { milliseconds }) => sum + milliseconds, 0) / samples.length;
    return `${name}: ${samples.length} samples, ${Math.round(mean)} ms on average, ${events.maxOf(name)} ms at most.\n`;
  });
  const busy = new Set(events.samplesOf('event-loop').map(({ at }) => at));
  const commands = events.samplesOf('command');
  const own = commands.filter(({ at }) => busy.has(at) || busy.has(at + 1)).length;
  const advice =
    commands.length === 0
      ? 'The event loop was blocked, or the process was not scheduled: check what else runs on this machine.\n'
      : `In ${own} of ${commands.length} seconds with slow commands this process was busy itself; in the others it waited for other nodes or the disk. SLOWLOG GET lists the commands, and "dure status" shows the health of the nodes.\n`;
  return new VerbatimReply([...summaries, advice].join(''));
}

/** Returns the named command, or its subcommands if it has any. */
function commandsOf({ context }: Call, name: Uint8Array): readonly Command[] {
  const command = context.table.findFull(byteString(name));
  return command === undefined ? [] : [...(command.subcommands?.values() ?? [command])];
}

function histograms(call: Call): RespValue {
  const { table, statistics } = call.context;
  const names = call.args.slice(2);
  const commands = names.length === 0 ? table.all : names.flatMap((name) => commandsOf(call, name));
  return new MapReply(
    commands.flatMap(
      memoized(({ fullName, index }: Command): readonly [RespValue, RespValue][] => {
        const histogram = statistics.latenciesOf(index);
        if (histogram === undefined) return [];
        const calls = statistics.calls[index]!;
        const reply = mapReply({ calls, histogram_usec: new MapReply(cumulative(histogram, calls)) });
        return [[fullName, reply]];
      }),
    ),
  );
}

/** Returns the cumulative number of calls that took at most 1, 2, 4, … µs, omitting buckets that add none. */
function cumulative(histogram: Histogram, calls: number): readonly [number, number][] {
  const steps: [number, number][] = [];
  let before = 0;
  for (let limit = 1; before < calls; limit *= 2) {
    const timed = limit > histogram.max ? histogram.total : histogram.countUpTo(limit);
    const count = Math.round((timed / histogram.total) * calls);
    if (count > before) steps.push([limit, count]);
    before = count;
  }
  return steps;
}

/** Parses the options of HOTKEYS START, with the same errors as Redis. */
class HotKeysOptions {
  readonly #args: readonly Uint8Array[];
  #at = 2;

  constructor(args: readonly Uint8Array[]) {
    this.#args = args;
  }

  #accept(word: string): boolean {
    const found = this.#at < this.#args.length && isWord(this.#args[this.#at]!, word);
    if (found) this.#at++;
    return found;
  }

  #number(min: number, max: number, error: ErrorReply): number {
    const given = this.#args[this.#at++] ?? syntaxError();
    const value = clampedIntegerOf(given, error);
    return value < min || value > max ? refuse(error) : value;
  }

  /** @param now monotonic time in milliseconds */
  read(now: number): KeyUsageOptions {
    if (!this.#accept('METRICS')) refuse(errorReply('ERR METRICS parameter is required'));
    const metrics = this.#number(1, 2, errorReply('ERR METRICS count must be > 0 and <= 2'));
    let tracksTime = false;
    let tracksBytes = false;
    for (let left = metrics; left > 0; left--) {
      if (!tracksTime && this.#accept('CPU')) tracksTime = true;
      else if (!tracksBytes && this.#accept('NET')) tracksBytes = true;
      else refuse(errorReply('ERR METRICS count does not match number of metric types provided'));
    }
    let count = 10;
    let endsAt = Number.POSITIVE_INFINITY;
    let sample = 1;
    let slots: readonly number[] | undefined;
    while (this.#at < this.#args.length) {
      if (this.#accept('COUNT')) {
        count = this.#number(1, 64, errorReply('ERR COUNT must be between 1 and 64'));
      } else if (this.#accept('DURATION')) {
        const error = errorReply('ERR DURATION must be between 0 and 1000000');
        const seconds = this.#number(0, 1_000_000, error);
        if (seconds > 0) endsAt = now + seconds * 1000;
      } else if (this.#accept('SAMPLE')) {
        sample = this.#number(1, 2 ** 31 - 1, errorReply('ERR SAMPLE ratio must be positive'));
      } else if (this.#accept('SLOTS')) {
        const error = errorReply(`ERR SLOTS count must be between 1 and ${SLOT_COUNT}`);
        const wanted = this.#number(1, SLOT_COUNT, error);
        const named = Array.from({ length: wanted }, () =>
          this.#number(0, SLOT_COUNT - 1, errorReply('ERR Invalid or out of range slot')),
        );
        slots = [...new Set(named)].sort((a, b) => a - b);
      } else syntaxError();
    }
    return { tracksTime, tracksBytes, count, endsAt, sample, slots };
  }
}

function startHotKeys({ context, args, node }: Call): RespValue {
  const { statistics } = context;
  if (statistics.keyUsage?.isActive) refuse(errorReply('ERR hotkey tracking session already in progress'));
  const now = node.monotonic();
  const { cpuUserSeconds, cpuSystemSeconds } = context.server.stats();
  statistics.keyUsage = new KeyUsage(new HotKeysOptions(args).read(now), {
    now,
    wall: node.wall(),
    userSeconds: cpuUserSeconds,
    systemSeconds: cpuSystemSeconds,
  });
  return OK;
}

function hotKeys({ context, node, session }: Call): RespValue {
  const { keyUsage: usage } = context.statistics;
  if (usage === undefined) return null;
  const { options, start, all, selected, sampled } = usage;
  const { cpuUserSeconds, cpuSystemSeconds } = context.server.stats();
  const round = Math.round;
  const { tracksTime, tracksBytes } = options;
  const ofSlots = options.slots === undefined ? undefined : selected;
  const ofSample = ofSlots && options.sample > 1 ? sampled : undefined;
  const reply = (by: 'time' | 'bytes'): RespValue =>
    usage
      .heaviest(by)
      .filter(({ key }) => session.account.canSeeKey(key))
      .slice(0, options.count)
      .flatMap(({ key, weight }) => [bytesOf(keyInDatabase(key)), round(weight)]);
  const spent = (now: number, before: number): number => Math.max(0, round((now - before) * 1000));
  return [
    mapReply({
      'tracking-active': usage.isActive ? 1 : 0,
      'sample-ratio': options.sample,
      'selected-slots': usage.slotRanges,
      'sampled-commands-selected-slots-us': ofSample && round(ofSample.microseconds),
      'all-commands-selected-slots-us': ofSlots && round(ofSlots.microseconds),
      'all-commands-all-slots-us': round(all.microseconds),
      'net-bytes-sampled-commands-selected-slots': ofSample && round(ofSample.bytes),
      'net-bytes-all-commands-selected-slots': ofSlots && round(ofSlots.bytes),
      'net-bytes-all-commands-all-slots': round(all.bytes),
      'collection-start-time-unix-ms': round(start.wall),
      'collection-duration-ms': round((usage.endedAt ?? node.monotonic()) - start.now),
      'total-cpu-time-user-ms': tracksTime ? spent(cpuUserSeconds, start.userSeconds) : undefined,
      'total-cpu-time-sys-ms': tracksTime ? spent(cpuSystemSeconds, start.systemSeconds) : undefined,
      'total-net-bytes': tracksBytes ? round(sampled.bytes * options.sample) : undefined,
      'by-cpu-time-us': tracksTime ? reply('time') : undefined,
      'by-net-bytes': tracksBytes ? reply('bytes') : undefined,
    }),
  ];
}

function monitor(call: Call): void {
  const { session, context } = call;
  session.isMonitor = true;
  call.reply(OK);
  session.link.afterReplies(() => context.statistics.monitors.add(session));
}

export const MONITORING_HANDLERS: HandlerTable = {
  monitor,
  'latency|latest': replying(latestSamples),
  'latency|history': replying(({ context, args }) =>
    context.statistics.latencyEvents
      .samplesOf(utf8Text(args[2]!))
      .map(({ at, milliseconds }) => [at, milliseconds]),
  ),
  'latency|graph': replying(graph),
  'latency|histogram': replying(histograms),
  'latency|reset': replying(({ context, args }) =>
    context.statistics.latencyEvents.reset(args.slice(2).map(utf8Text)),
  ),
  'latency|doctor': replying(doctor),
  'slowlog|get': replying((call) => logEntries(call, call.context.statistics.slowLog, call.args[2])),
  'slowlog|len': replying(({ context }) => context.statistics.slowLog.length),
  'slowlog|reset': clearing(({ context }) => context.statistics.slowLog),
  'commandlog|get': replying((call) => logEntries(call, logOf(call.context, call.args[3]!), call.args[2])),
  'commandlog|len': replying(({ context, args }) => logOf(context, args[2]!).length),
  'commandlog|reset': clearing(({ context, args }) => logOf(context, args[2]!)),
  'hotkeys|start': replying(startHotKeys),
  'hotkeys|stop': replying(({ context, node }) => {
    const { keyUsage } = context.statistics;
    if (!keyUsage?.isActive) return null;
    keyUsage.stop(node.monotonic());
    return OK;
  }),
  'hotkeys|get': replying(hotKeys),
  'hotkeys|reset': replying(({ context }) => {
    if (context.statistics.keyUsage?.isActive) {
      refuse(errorReply('ERR hotkey tracking session in progress, stop tracking first'));
    }
    context.statistics.keyUsage = undefined;
    return OK;
  }),
};
