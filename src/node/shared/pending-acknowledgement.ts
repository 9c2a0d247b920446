/**
 * The pending reply to a peer's write (a row, flush mark, hint, promise or record). It is sent when the write
 * is durable or has failed, and dropped if the connection broke meanwhile.
 *
 * Acknowledgements to a peer are withheld until it has reported its record of this node's disk
 * (`Link.withheld`).
 */

import type { ByteWriter } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { writeRefused, writeStored } from '../../wire/messages.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from './context.ts';
import { refusalCode } from './context.ts';

export class PendingAcknowledgement implements StoredWaiter {
  readonly #context: NodeContext;
  readonly #link: Link;
  readonly #generation: number;
  readonly #id: number;
  readonly #write: (writer: ByteWriter, id: number) => void;
  readonly #piggyback: boolean;

  /**
   * @param write encodes the reply for success
   * @param piggyback true if the reply is not urgent: see `Links.deferredWriter`
   */
  constructor(
    context: NodeContext,
    link: Link,
    id: number,
    write: (writer: ByteWriter, id: number) => void = writeStored,
    piggyback = false,
  ) {
    this.#piggyback = piggyback;
    this.#write = write;
    this.#context = context;
    this.#link = link;
    this.#generation = link.generation;
    this.#id = id;
  }

  stored(error: CodedError | undefined): void {
    if (error === undefined && this.#link.withheld !== undefined) {
      this.#link.withheld.push(this);
      return;
    }
    if (this.#link.generation !== this.#generation) return;
    const { links } = this.#context;
    const writer = this.#piggyback ? links.deferredWriter(this.#link) : links.oneWayWriter(this.#link);
    if (writer === undefined) return;
    if (error === undefined) this.#write(writer, this.#id);
    else writeRefused(writer, this.#id, refusalCode(error));
  }
}
