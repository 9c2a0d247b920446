/** The size from which a value gets separate flow control. See "Large values" in docs/internals/requests.md. */

import type { RequestOptions } from './api.ts';

/** A value, a row or the arguments of an update are large above this many bytes. */
export const LARGE_BYTES: number = 256 * 1024;

export interface ReadOptions extends RequestOptions {
  /**
   * The read may fail with `pair-too-large` instead of fetching a large row. For a caller that runs many
   * reads at once, and repeats such reads one at a time.
   */
  readonly isSmallOnly?: boolean;
  /** Set while the request holds the budget for large values. Call it before the request waits for one that may need that. */
  readonly releaseBudget?: () => void;
}
