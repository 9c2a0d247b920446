/** The limits of one batch of transactions. */

/** Once a batch has written this many bytes, its remaining transactions wait for the next batch. */
export const BATCH_BYTES_MAX: number = 4 * 1024 * 1024;
