/** The messages of batched quorum reads. See "Quorum reads" in docs/internals/requests.md. */

import { FAMILY_READ_BATCHES } from './messages.ts';

/**
 * u8 count, then for each key: u8 1 if the read is linearizable, the row key, and the sender's timestamp of it.
 * Answered at once by READ_BATCH_REPLY.
 */
export const READ_BATCH: number = FAMILY_READ_BATCHES * 10;
/** u8 count, then the u8 index of each key whose timestamp the replica does not confirm, in ascending order. */
export const READ_BATCH_REPLY: number = FAMILY_READ_BATCHES * 10 + 1;

export const READ_BATCH_KEYS_MAX = 255;
