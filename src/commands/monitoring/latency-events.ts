/**
 * The latest moments at which this node was slow, for LATENCY: of each second the worst, of the last 160 seconds that had one.
 *
 * `command`: a command that took long to answer, waiting for other nodes included. `event-loop`: the process was busy with
 * something else, or did not run. Where both have the same seconds it is this node that was slow, else it waited.
 */

/** What is shorter is no event, milliseconds. */
const leastDefaultMs = 10;
const samplesMax = 160;

export type LatencyEvent = 'command' | 'event-loop';

export interface LatencySample {
  /** Seconds since 1970. */
  readonly at: number;
  readonly milliseconds: number;
}

interface Series {
  /** The latest last. */
  readonly samples: LatencySample[];
  most: number;
}

export class LatencyEvents {
  readonly #series: Map<string, Series> = new Map();
  /** `latency-monitor-threshold`; infinity: nothing is noted. */
  leastMs: number = leastDefaultMs;

  /** @param wall milliseconds */
  note(event: LatencyEvent, milliseconds: number, wall: number): void {
    if (milliseconds < this.leastMs) return;
    const series = this.#series.get(event) ?? { samples: [], most: 0 };
    this.#series.set(event, series);
    const { samples } = series;
    const sample = { at: Math.floor(wall / 1000), milliseconds: Math.round(milliseconds) };
    series.most = Math.max(series.most, sample.milliseconds);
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

  /** The latest last; none if there is no such event. */
  samplesOf(event: string): readonly LatencySample[] {
    return this.#series.get(event)?.samples ?? [];
  }

  /** The longest since the last reset, milliseconds. */
  mostOf(event: string): number {
    return this.#series.get(event)?.most ?? 0;
  }

  /** @param events all if there are none @returns how many were there */
  reset(events: readonly string[]): number {
    const names = events.length === 0 ? this.names : events;
    return names.filter((name) => this.#series.delete(name)).length;
  }
}
