/**
 * One connection's part in `command-budget.ts`: the command that waits for its claim, and the claims of those that run.
 *
 * A connection makes its claims in the order of its commands, so a command that holds one never waits for a command that
 * needs one. It may wait for its client, or behind a blocked command, and that can take any time. The claims are then
 * released, and count as the connection's buffers instead.
 */

import { assert } from '../base/assert.ts';
import { PackedArguments } from '../resp/packed-arguments.ts';
import type { Claim, CommandBudget } from './command-budget.ts';
import type { Reply } from './reply-queue.ts';

export type CostlyCommand = PackedArguments | readonly Uint8Array[];

export class CostlyCommands {
  /** The cost of the running commands whose claims were released early. */
  suspendedBytes = 0;
  readonly #budget: CommandBudget;
  readonly #onGranted: () => void;
  #next: { readonly command: CostlyCommand; readonly claim: Claim } | undefined = undefined;
  readonly #running: Set<Claim> = new Set();

  /** @param onGranted must call `start` or `cancel` */
  constructor(budget: CommandBudget, onGranted: () => void) {
    this.#budget = budget;
    this.#onGranted = onGranted;
  }

  get isWaiting(): boolean {
    return this.#next !== undefined;
  }

  /** The memory of the command that waits. */
  get waitingBytes(): number {
    const command = this.#next?.command;
    return command instanceof PackedArguments ? command.bytes : 0;
  }

  /** Returns true if the command may `start` now. */
  request(command: CostlyCommand, bytes: number): boolean {
    assert(this.#next === undefined, 'a connection has one claim at a time that waits');
    this.#next = { command, claim: { bytes, onGranted: this.#onGranted } };
    return this.#budget.request(this.#next.claim);
  }

  /** Unpacks the command whose claim was granted. Its `complete` also releases the claim. */
  start(complete: (reply: Reply) => void): {
    readonly args: readonly Uint8Array[];
    readonly complete: (reply: Reply) => void;
  } {
    assert(this.#next !== undefined, 'a command has been granted its claim');
    const { command, claim } = this.#next;
    this.#next = undefined;
    this.#running.add(claim);
    return {
      args: command instanceof PackedArguments ? command.unpack() : command,
      complete: (reply) => {
        if (this.#running.delete(claim)) this.#budget.release(claim);
        else this.suspendedBytes -= claim.bytes;
        complete(reply);
      },
    };
  }

  /** Drops the command that has not started. */
  cancel(): void {
    if (this.#next !== undefined) this.#budget.release(this.#next.claim);
    this.#next = undefined;
  }

  suspend(): void {
    for (const claim of this.#running) {
      this.#budget.release(claim);
      this.suspendedBytes += claim.bytes;
    }
    this.#running.clear();
  }
}
