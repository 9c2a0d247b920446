/**
 * The permissions and connection of a script's caller, as sent to the node that runs the script. They are the
 * last part of the header of the `script` and `exec` transactions, and are omitted for an unrestricted user.
 */

import type { ByteReader, ByteString, ByteWriter } from '../../base/bytes.ts';

/** The fields of a `Session` that identify it in ACL LOG. */
export interface ClientIdentity {
  readonly id: number;
  readonly address: ByteString;
  readonly localAddress: ByteString;
  readonly name: ByteString;
  readonly createdAt: number;
}

export interface CallerPermissions {
  /** See `Permissions.encode`. */
  readonly rules: Uint8Array;
  readonly client: ClientIdentity;
}

export const NO_CLIENT: ClientIdentity = { id: 0, address: '', localAddress: '', name: '', createdAt: 0 };

/** A client name can be as long as a value, and would be sent with every request. */
const nameBytesMax = 128;

export function writeCallerPermissions(writer: ByteWriter, { rules, client }: CallerPermissions): void {
  writer.blob(rules);
  writer.u48(client.id);
  writer.u48(client.createdAt);
  writer.text(client.address);
  writer.text(client.localAddress);
  writer.text(client.name.slice(0, nameBytesMax));
}

/** Reads the caller, if present. */
export function readCallerPermissions(reader: ByteReader): CallerPermissions | undefined {
  if (reader.remaining === 0) return undefined;
  const rules = reader.blob();
  const id = reader.u48();
  const createdAt = reader.u48();
  const address = reader.text();
  const localAddress = reader.text();
  const name = reader.text();
  return { rules, client: { id, createdAt, address, localAddress, name } };
}
