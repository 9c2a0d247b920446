/** Decodes the records of the replicated logs on a simulated disk (`src/node/logged/replica/log-store.ts`). */

import { ByteReader } from '../../src/base/bytes.ts';
import { verifiedBody } from '../../src/base/checksummed-record.ts';
import { readEntry } from '../../src/log/codec.ts';
import type { LoggedRow } from '../../src/node/logged/replica/entry.ts';
import { decodeEntry, encodeContent } from '../../src/node/logged/replica/entry.ts';
import { decodeCheckpoint, LOG_PREFIX } from '../../src/node/logged/replica/log-store.ts';

const kindAt = LOG_PREFIX.length + 6;

/** Returns the rows in a stored entry or checkpoint, including those for other groups; none for any other record. */
export function loggedRows(key: string, value: Uint8Array): readonly LoggedRow[] {
  const body = key.startsWith(LOG_PREFIX) && 'ce'.includes(key[kindAt]!) ? verifiedBody(value) : undefined;
  if (body === undefined) return [];
  const { content } =
    key[kindAt] === 'c' ? decodeCheckpoint(body) : readEntry(new ByteReader(body), 0, decodeEntry);
  return [
    ...content.rows,
    ...content.changes.flatMap((change) => (change.type === 'send' ? change.rows : [])),
  ];
}

/** Returns how many bytes of a stored checkpoint are receipts; 0 for any other record of a log. */
export function receiptBytesOf(key: string, value: Uint8Array): number {
  const body = key[kindAt] === 'c' ? verifiedBody(value) : undefined;
  if (body === undefined) return 0;
  const { content } = decodeCheckpoint(body);
  return encodeContent(content).length - encodeContent({ ...content, receipts: [] }).length;
}
