/**
 * The pending reply to a peer's write (a row, flush mark or hint). It is sent when the write
 * is durable or has failed, and dropped if the connection broke meanwhile.
 *
 * Acknowledgements to a peer are withheld until it has reported its record of this node's disk
 * (`Link.withheld`).
 */

import type { CodedError } from '../../../base/errors.ts';
import type { StoredWaiter } from '../../../replica/write-batch.ts';
import { writeRefused, writeStored } from '../../../wire/messages.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import { refusalCode } from '../../runtime/request-errors.ts';

export class PendingAcknowledgement implements StoredWaiter {
  readonly #context: { readonly links: Links };
  readonly #link: Link;
  readonly #generation: number;
  readonly #id: number;

  constructor(context: { readonly links: Links }, link: Link, id: number) {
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
    const writer = this.#context.links.oneWayWriter(this.#link);
    if (writer === undefined) return;
    if (error === undefined) writeStored(writer, this.#id);
    else writeRefused(writer, this.#id, refusalCode(error));
  }
}
