/**
 * Detects stored values that are JSON. The text is kept verbatim, because parsing and reserializing it would
 * round large numbers.
 */

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The bytes that a JSON text can start with. This rejects most other values without parsing. */
const firstBytes: ReadonlySet<number> = new Set(
  Array.from(' \t\r\n"[{-0123456789tfn', (letter) => letter.charCodeAt(0)),
);

/** Decodes strict UTF-8. Returns undefined if the bytes are malformed. */
export function strictUtf8Text(bytes: Uint8Array): string | undefined {
  try {
    return utf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the bytes as text if they are valid JSON, and undefined otherwise. */
export function jsonTextOf(bytes: Uint8Array): string | undefined {
  if (bytes.length === 0 || !firstBytes.has(bytes[0]!)) return undefined;
  const text = strictUtf8Text(bytes);
  if (text === undefined) return undefined;
  try {
    JSON.parse(text);
    return text;
  } catch {
    return undefined;
  }
}
