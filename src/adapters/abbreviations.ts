/** The options with which a node abbreviates the long names of large collections (`src/rows/abbreviations.ts`). */

import { createHash } from 'node:crypto';
import type { AbbreviationOptions } from '../rows/abbreviations.ts';

export const ABBREVIATIONS: AbbreviationOptions = {
  // A shorter name takes about as much memory as its entry and its share of a part, so little would be saved.
  nameBytesMin: 512,
  prefixBytes: 32,
  digestOf: (name) => createHash('sha256').update(name, 'latin1').digest(),
};
