/**
 * Latency spikes on this node, for LATENCY. Each event keeps the worst sample per second, for the last 160
 * seconds that had a spike.
 *
 * - `command`: a command was slow to complete, including time spent waiting for other nodes.
 * - `event-loop`: the event loop was blocked, or the process was not scheduled.
 *
 * If both events have samples in the same second, this node was slow. Otherwise it was waiting.
 */

/** The default of `latency-monitor-threshold`. */
const thresholdDefaultMs = 10;
const samplesMax = 160;

export type LatencyEvent = 'command' | 'event-loop';

export interface LatencySample {
  /** Unix time in seconds. */
  readonly at: number;
  readonly milliseconds: number;
}

interface Series {
  /** Oldest first. */
  readonly samples: LatencySample[];
  max: number;
}

export class LatencyEvents {
  readonly #series: Map<string, Series> = new Map();
  /** `latency-monitor-threshold`. Infinity disables recording. */
  thresholdMs: number = thresholdDefaultMs;

  /** Records a sample if it reaches the threshold. @param wall wall-clock time in milliseconds */
  record(event: LatencyEvent, milliseconds: number, wall: number): void {
    if (milliseconds < this.thresholdMs) return;
    const series = this.#series.getOrInsertComputed(event, () => ({ samples: [], max: 0 }));
    const { samples } = series;
    const sample = { at: Math.floor(wall / 1000), milliseconds: Math.round(milliseconds) };
    series.max = Math.max(series.max, sample.milliseconds);
    const last = samples.at(-1);
    if (last?.at === sample.at) {
      if (last.milliseconds < sample.milliseconds) samples[samples.length - 1] = sample;
      return;
    }
    samples.push(sample);
    if (samples.length > samplesMax) samples.shift();
  }

  get names(): readonly string[] {
    return [...this.#series.keys()];
  }

  /** Returns an event's samples, oldest first. An unknown event has none. */
  samplesOf(event: string): readonly LatencySample[] {
    return this.#series.get(event)?.samples ?? [];
  }

  /** Returns an event's maximum latency since the last reset, in milliseconds. */
  maxOf(event: string): number {
    return this.#series.get(event)?.max ?? 0;
  }

  /** Resets the given events, or all if none is given. Returns the number of events reset. */
  reset(events: readonly string[]): number {
    const names = events.length === 0 ? this.names : events;
    return names.filter((name) => this.#series.delete(name)).length;
  }
}
