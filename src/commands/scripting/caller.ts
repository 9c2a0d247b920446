/**
 * The restricted user and the connection that a script runs for, as they are sent to the node that runs it. They end the head of the
 * programs `script` and `exec`, and are left out for a user who may do everything.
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

export interface CallerRights {
  /** See `Rights.encode`. */
  readonly rules: Uint8Array;
  readonly client: ClientIdentity;
}

export const NO_CLIENT: ClientIdentity = { id: 0, address: '', localAddress: '', name: '', createdAt: 0 };

/** A client name can be as long as a value, and would be sent with every request. */
const nameBytesMax = 128;

export function writeCallerRights(writer: ByteWriter, { rules, client }: CallerRights): void {
  writer.blob(rules);
  writer.u48(client.id);
  writer.u48(client.createdAt);
  writer.text(client.address);
  writer.text(client.localAddress);
  writer.text(client.name.slice(0, nameBytesMax));
}

/** Nodes of the previous release neither send nor read anything after the rules. */
export function readCallerRights(reader: ByteReader): CallerRights | undefined {
  if (reader.remaining === 0) return undefined;
  const rules = reader.blob();
  if (reader.remaining === 0) return { rules, client: NO_CLIENT };
  const [id, createdAt] = [reader.u48(), reader.u48()];
  const [address, localAddress, name] = [reader.text(), reader.text(), reader.text()];
  return { rules, client: { id, createdAt, address, localAddress, name } };
}
