/**
 * A log wrapper that raises one alarm per cause.
 *
 * Several components often report the same fault: a damaged SSTable is reported by the engine, the replica,
 * startup and anti-entropy, and a timestamp too far ahead by each of a thousand writes. Only the first alarm
 * of a cause passes through. For the next minute, other events with that cause become a `warn` that names the
 * first (`follows`). Repeats of an event are only counted, and logged as `alarm-repeated` when the minute
 * ends. Other levels pass unchanged.
 */

import type { Clock } from '../ports/clock.ts';
import type { Log, LogFields, LogLevel } from '../ports/log.ts';

/** The window in which alarms with the same cause are deduplicated. */
export const DEDUPLICATION_WINDOW_MS = 60_000;

/** Maximum number of causes tracked at once. Alarms with further causes all pass through. */
const causesMax = 256;

/** Events that report the same fault from different components. Any other event is its own cause. */
const causeOfEvent: ReadonlyMap<string, string> = new Map([
  ['storage-failed', 'storage'],
  ['storage-failed-exit', 'storage'],
  ['storage-quarantined', 'storage'],
  ['storage-loss-found', 'storage'],
  ['disk-lost-rows', 'storage'],
]);

interface Cause {
  readonly event: string;
  readonly at: number;
  /** Number of suppressed alarms, by event. */
  readonly repeated: Map<string, number>;
}

export interface FlushableLog extends Log {
  flush?(): void;
}

export class DeduplicatingLog implements Log {
  readonly #log: FlushableLog;
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #causes: Map<string, Cause> = new Map();

  constructor(log: FlushableLog, clock: Pick<Clock, 'monotonic'>) {
    this.#log = log;
    this.#clock = clock;
  }

  write(level: LogLevel, event: string, fields?: LogFields): void {
    if (this.#causes.size > 0) this.#expire(this.#clock.monotonic() - DEDUPLICATION_WINDOW_MS);
    if (level === 'alarm') this.#alarm(event, fields);
    else this.#log.write(level, event, fields);
  }

  /** Logs the pending counts and writes out buffered lines. Called before the process exits. */
  flush(): void {
    this.#expire(Number.POSITIVE_INFINITY);
    this.#log.flush?.();
  }

  #alarm(event: string, fields: LogFields | undefined): void {
    // Alarms about different peers or key prefixes must not suppress each other.
    const name = `${causeOfEvent.get(event) ?? event} ${fields?.peer ?? fields?.target ?? fields?.prefix ?? ''}`;
    const cause = this.#causes.get(name);
    if (cause === undefined) {
      if (this.#causes.size < causesMax) {
        this.#causes.set(name, { event, at: this.#clock.monotonic(), repeated: new Map([[event, 0]]) });
      }
      this.#log.write('alarm', event, fields);
      return;
    }
    const times = cause.repeated.get(event);
    cause.repeated.set(event, (times ?? -1) + 1);
    if (times === undefined) this.#log.write('warn', event, { ...fields, follows: cause.event });
  }

  /** Ends the window of every cause whose first alarm was at or before `until`. */
  #expire(until: number): void {
    for (const [name, { at, repeated }] of this.#causes) {
      // The map is ordered by first alarm, so the remaining causes are newer.
      if (at > until) return;
      this.#causes.delete(name);
      for (const [event, times] of repeated) {
        if (times > 0) this.#log.write('warn', 'alarm-repeated', { alarm: event, times, of: name.trim() });
      }
    }
  }
}
