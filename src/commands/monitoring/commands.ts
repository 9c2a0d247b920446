/** Latency and load diagnostics: LATENCY, SLOWLOG, COMMANDLOG and HOTKEYS. */

import { byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import type { Histogram } from '../../base/histogram.ts';
import { memoized } from '../../base/memoized.ts';
import { durationWords } from '../../base/words.ts';
import { type ErrorReply, MapReply, OK, type RespValue, VerbatimReply } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { mayReadAll } from '../acl/permission.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../core/arguments.ts';
import type { Call, Command, HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';
import { KeyUsage, type KeyUsageWish, type Usage } from './key-usage.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

const errorCount = errorReply('ERR count should be greater than or equal to -1');
const errorType = errorReply('ERR type should be one of the following: slow, large-request, large-reply');
const loggedShown = 10;

function answering(answer: (call: Call) => RespValue): (call: Call) => void {
  return (call) => call.reply(answer(call));
}

/**
 * Returns log entries. They contain keys and values, so a user who may not read all keys sees only their own
 * commands.
 */
function logged(call: Call, log: CallLog, given: Uint8Array | undefined): RespValue {
  const count = given === undefined ? loggedShown : clampedIntegerOf(given, errorCount);
  if (count < -1) refuse(errorCount);
  const user = mayReadAll(call) ? undefined : call.session.account.name;
  return log.last(count === -1 ? log.length : count, user);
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
    return [name, at, milliseconds, events.mostOf(name)];
  });
}

function graph({ context, args, data }: Call): RespValue {
  const name = utf8Text(args[2]!);
  const samples = context.statistics.latencyEvents.samplesOf(name);
  if (samples.length === 0) refuse(errorReply(`ERR No samples available for event '${name}'`));
  const most = Math.max(...samples.map(({ milliseconds }) => milliseconds));
  const lines = samples.map(({ at, milliseconds }) => {
    const ago = durationWords(data.wall() - at * 1000).padStart(7);
    return `${ago} ago ${'#'.repeat(Math.max(1, Math.round((milliseconds / most) * 40)))} ${milliseconds} ms\n`;
  });
  return new VerbatimReply(lines.join(''));
}

function doctor({ context }: Call): RespValue {
  const { latencyEvents: events } = context.statistics;
  if (events.names.length === 0) {
    return new VerbatimReply(
      `Nothing took ${events.leastMs} ms or more since the last reset. LATENCY HISTOGRAM shows the latency of each command.\n`,
    );
  }
  const told = events.names.map((name) => {
    const samples = events.samplesOf(name);
    const mean = samples.reduce((sum, { milliseconds }) => sum + milliseconds, 0) / samples.length;
    return `${name}: ${samples.length} samples, ${Math.round(mean)} ms on average, ${events.mostOf(name)} ms at most.\n`;
  });
  const busy = new Set(events.samplesOf('event-loop').map(({ at }) => at));
  const commands = events.samplesOf('command');
  const own = commands.filter(({ at }) => busy.has(at) || busy.has(at + 1)).length;
  const advice =
    commands.length === 0
      ? 'The event loop was blocked, or the process was not scheduled: check what else runs on this machine.\n'
      : `In ${own} of ${commands.length} seconds with slow commands this process was busy itself; in the others it waited for other nodes or the disk. SLOWLOG GET lists the commands, and "dure status" shows the health of the nodes.\n`;
  return new VerbatimReply([...told, advice].join(''));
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
        const shown = new MapReply([
          ['calls', calls],
          ['histogram_usec', new MapReply(cumulative(histogram, calls))],
        ]);
        return [[fullName, shown]];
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

  #takes(word: string): boolean {
    const found = this.#at < this.#args.length && isWord(this.#args[this.#at]!, word);
    if (found) this.#at++;
    return found;
  }

  #number(least: number, most: number, error: ErrorReply): number {
    const given = this.#args[this.#at++] ?? syntaxError();
    const value = clampedIntegerOf(given, error);
    return value < least || value > most ? refuse(error) : value;
  }

  /** @param now monotonic time in milliseconds */
  read(now: number): KeyUsageWish {
    if (!this.#takes('METRICS')) refuse(errorReply('ERR METRICS parameter is required'));
    const metrics = this.#number(1, 2, errorReply('ERR METRICS count must be > 0 and <= 2'));
    let [isOfTime, isOfBytes] = [false, false];
    for (let left = metrics; left > 0; left--) {
      if (!isOfTime && this.#takes('CPU')) isOfTime = true;
      else if (!isOfBytes && this.#takes('NET')) isOfBytes = true;
      else refuse(errorReply('ERR METRICS count does not match number of metric types provided'));
    }
    let [count, endsAt, sample] = [10, Number.POSITIVE_INFINITY, 1];
    let slots: readonly number[] | undefined;
    while (this.#at < this.#args.length) {
      if (this.#takes('COUNT')) {
        count = this.#number(1, 64, errorReply('ERR COUNT must be between 1 and 64'));
      } else if (this.#takes('DURATION')) {
        const error = errorReply('ERR DURATION must be between 0 and 1000000');
        const seconds = this.#number(0, 1_000_000, error);
        if (seconds > 0) endsAt = now + seconds * 1000;
      } else if (this.#takes('SAMPLE')) {
        sample = this.#number(1, 2 ** 31 - 1, errorReply('ERR SAMPLE ratio must be positive'));
      } else if (this.#takes('SLOTS')) {
        const error = errorReply(`ERR SLOTS count must be between 1 and ${SLOT_COUNT}`);
        const wanted = this.#number(1, SLOT_COUNT, error);
        const named = Array.from({ length: wanted }, () =>
          this.#number(0, SLOT_COUNT - 1, errorReply('ERR Invalid or out of range slot')),
        );
        slots = [...new Set(named)].sort((a, b) => a - b);
      } else syntaxError();
    }
    return { isOfTime, isOfBytes, count, endsAt, sample, slots };
  }
}

function startHotKeys({ context, args, node }: Call): RespValue {
  const { statistics } = context;
  if (statistics.keyUsage?.isActive) refuse(errorReply('ERR hotkey tracking session already in progress'));
  const now = node.monotonic();
  const { cpuUserSeconds, cpuSystemSeconds } = context.facts.figures();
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
  const { wish, began, all, selected, sampled } = usage;
  const { cpuUserSeconds, cpuSystemSeconds } = context.facts.figures();
  const whole = Math.round;
  const hasSlots = wish.slots !== undefined;
  const ofSlots = (name: 'us' | 'net', each: keyof Usage): [string, number][] => {
    const [before, behind] = name === 'us' ? ['', '-us'] : ['net-bytes-', ''];
    const some: [string, number][] =
      wish.sample > 1 ? [[`${before}sampled-commands-selected-slots${behind}`, whole(sampled[each])]] : [];
    return hasSlots
      ? [...some, [`${before}all-commands-selected-slots${behind}`, whole(selected[each])]]
      : [];
  };
  const shown = (by: 'time' | 'bytes'): RespValue =>
    usage
      .heaviest(by)
      .filter(({ key }) => session.account.showsKey(keyInDatabase(key)))
      .slice(0, wish.count)
      .flatMap(({ key, weight }) => [bytesOf(keyInDatabase(key)), whole(weight)]);
  const spent = (now: number, before: number): number => Math.max(0, whole((now - before) * 1000));
  return [
    new MapReply([
      ['tracking-active', usage.isActive ? 1 : 0],
      ['sample-ratio', wish.sample],
      ['selected-slots', usage.slotRanges],
      ...ofSlots('us', 'microseconds'),
      ['all-commands-all-slots-us', whole(all.microseconds)],
      ...ofSlots('net', 'bytes'),
      ['net-bytes-all-commands-all-slots', whole(all.bytes)],
      ['collection-start-time-unix-ms', whole(began.wall)],
      ['collection-duration-ms', whole((usage.endedAt ?? node.monotonic()) - began.now)],
      ...(wish.isOfTime
        ? ([
            ['total-cpu-time-user-ms', spent(cpuUserSeconds, began.userSeconds)],
            ['total-cpu-time-sys-ms', spent(cpuSystemSeconds, began.systemSeconds)],
          ] as const)
        : []),
      ...(wish.isOfBytes ? ([['total-net-bytes', whole(sampled.bytes * wish.sample)]] as const) : []),
      ...(wish.isOfTime ? ([['by-cpu-time-us', shown('time')]] as const) : []),
      ...(wish.isOfBytes ? ([['by-net-bytes', shown('bytes')]] as const) : []),
    ]),
  ];
}

export const MONITORING_HANDLERS: HandlerTable = {
  'latency|latest': answering(latestSamples),
  'latency|history': answering(({ context, args }) =>
    context.statistics.latencyEvents
      .samplesOf(utf8Text(args[2]!))
      .map(({ at, milliseconds }) => [at, milliseconds]),
  ),
  'latency|graph': answering(graph),
  'latency|histogram': answering(histograms),
  'latency|reset': answering(({ context, args }) =>
    context.statistics.latencyEvents.reset(args.slice(2).map(utf8Text)),
  ),
  'latency|doctor': answering(doctor),
  'slowlog|get': answering((call) => logged(call, call.context.statistics.slowLog, call.args[2])),
  'slowlog|len': answering(({ context }) => context.statistics.slowLog.length),
  'slowlog|reset': clearing(({ context }) => context.statistics.slowLog),
  'commandlog|get': answering((call) => logged(call, logOf(call.context, call.args[3]!), call.args[2])),
  'commandlog|len': answering(({ context, args }) => logOf(context, args[2]!).length),
  'commandlog|reset': clearing(({ context, args }) => logOf(context, args[2]!)),
  'hotkeys|start': answering(startHotKeys),
  'hotkeys|stop': answering(({ context, node }) => {
    const { keyUsage } = context.statistics;
    if (!keyUsage?.isActive) return null;
    keyUsage.stop(node.monotonic());
    return OK;
  }),
  'hotkeys|get': answering(hotKeys),
  'hotkeys|reset': answering(({ context }) => {
    if (context.statistics.keyUsage?.isActive) {
      refuse(errorReply('ERR hotkey tracking session in progress, stop tracking first'));
    }
    context.statistics.keyUsage = undefined;
    return OK;
  }),
};
