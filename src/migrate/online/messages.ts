/**
 * The messages of the migrations.
 *
 *   STAGE   u8 index into `UPGRADE_STAGES`; with id 1, it asks for the receiver's STAGE
 *   FETCH   u8 index of a range of consensus entries, text first key suffix; answered by PAGE
 *   PAGE    the sender's highest timestamp, lowest flush mark and further flush marks;
 *           u32 count, then each: text key, blob value. The count is 0 at the end of the range.
 *   READY   u32 epoch in which the sender is ready for the compaction of the ring; from protocol 10 on
 */

import { FAMILY_MIGRATION } from '../../wire/messages.ts';

export const UPGRADE_STAGE: number = FAMILY_MIGRATION * 10;
export const UPGRADE_FETCH: number = FAMILY_MIGRATION * 10 + 1;
export const UPGRADE_PAGE: number = FAMILY_MIGRATION * 10 + 2;
export const COMPACTION_READY: number = FAMILY_MIGRATION * 10 + 3;

/** `none` is the stage of a node that never had data of format 2. The indexes are stored too. */
export const UPGRADE_STAGES = ['none', 'waiting', 'sealed', 'merged', 'done'] as const;
export type UpgradeStage = (typeof UPGRADE_STAGES)[number];
