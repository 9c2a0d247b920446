/** Several byte strings that lie in one buffer, without an object for each. */

export interface Spans {
  readonly bytes: Uint8Array;
  /** The start and end of each string in `bytes`, in ascending order. */
  readonly offsets: readonly number[];
}

/** Returns the spans of a single string. */
export function wholeSpan(bytes: Uint8Array): Spans {
  return { bytes, offsets: [0, bytes.length] };
}

/** Returns the distance from the start of the first string to the end of the last. */
export function extentOf({ offsets }: Spans): number {
  return offsets.length === 0 ? 0 : offsets.at(-1)! - offsets[0]!;
}

/** Returns a view of each string. */
export function viewsOf({ bytes, offsets }: Spans): Uint8Array[] {
  const { buffer, byteOffset } = bytes;
  const views: Uint8Array[] = [];
  for (let at = 0; at < offsets.length; at += 2)
    views.push(new Uint8Array(buffer, byteOffset + offsets[at]!, offsets[at + 1]! - offsets[at]!));
  return views;
}
