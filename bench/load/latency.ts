/** A histogram of latencies in microseconds. A percentile is at most 0.8 % too high. */

import { Histogram } from '../../src/base/histogram.ts';

export interface Latency {
  readonly meanUs: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
}

export class Latencies extends Histogram {
  constructor() {
    super(7);
  }

  latency(): Latency {
    return {
      meanUs: this.total === 0 ? 0 : this.sum / this.total,
      p50Us: this.percentile(0.5),
      p99Us: this.percentile(0.99),
      p999Us: this.percentile(0.999),
      maxUs: this.max,
    };
  }
}
