/**
 * What the parts of a request cost in memory. A short argument takes 7 bytes on the wire and 40 times as many on the heap,
 * so limits in bytes alone bound nothing. See "Memory" in docs/internals/requests.md.
 *
 * The figures are heap bytes at the peak of a request, on a node that is both its origin and its leader.
 */

/** The heap that one request may take, with the default memory budget. */
export const REQUEST_BYTES_MAX_DEFAULT: number = 512 * 1024 * 1024;

/** An argument: its `Uint8Array`, its places in lists, and its element of the reply or of a collection. */
export const ARGUMENT_BYTES = 320;
/** A command of a transaction, without its arguments. */
export const COMMAND_BYTES = 340;
/** A key that a transaction has accessed, with its write and its entry in the log. */
export const KEY_BYTES = 960;
/** A collection that a transaction has opened, and each element of a small one. */
export const COLLECTION_BYTES = 2400;
export const ELEMENT_BYTES = 160;

/** A leader decodes and executes a request with more arguments only in its turn. */
export const MANY_ARGUMENTS = 4096;
