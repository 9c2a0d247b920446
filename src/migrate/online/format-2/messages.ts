/**
 * Messages of the conversion from data format 2 (`src/migrate/online/format-2/`).
 *
 *   STAGE   u8 index into `UPGRADE_STAGES`; with id 1, it asks for the receiver's STAGE
 *   FETCH   u8 index of a range of consensus entries, text first key suffix; answered by PAGE
 *   PAGE    the sender's highest timestamp, lowest flush mark and further flush marks;
 *           u32 count, then each: text key, blob value. The count is 0 at the end of the range.
 */

import { FAMILY_UPGRADE } from '../../../wire/messages.ts';

export const UPGRADE_STAGE: number = FAMILY_UPGRADE * 10;
export const UPGRADE_FETCH: number = FAMILY_UPGRADE * 10 + 1;
export const UPGRADE_PAGE: number = FAMILY_UPGRADE * 10 + 2;

/** `none` is the stage of a node that never had data of format 2. The indexes are stored too. */
export const UPGRADE_STAGES = ['none', 'waiting', 'sealed', 'merged', 'done'] as const;
export type UpgradeStage = (typeof UPGRADE_STAGES)[number];
