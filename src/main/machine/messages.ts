/** The IPC messages between a machine's supervisor and its processes. */

import type { Question } from '../../http/machine.ts';
import type { NodeConfig } from '../config/config.ts';
import type { Confirmations, NodeReport } from '../process/node-child.ts';

/** A question from one process to another, or its answer. The supervisor only forwards it. */
export interface Call {
  readonly id: number;
  readonly from: string;
  readonly to: string;
  /** Absent in an answer. */
  readonly question?: Question;
  /** Absent if the process is not running, or is still starting. */
  readonly answer?: unknown;
}

export function replyTo({ id, from, to }: Call, answer: unknown): Call {
  return { id, from: to, to: from, answer };
}

/** When a process takes connections of the shared port. One that drains takes them as a last resort, as a single process would. */
export type Acceptance = 'always' | 'last-resort' | 'never';

export interface ToSupervisor extends NodeReport {
  /** The process has locked its directory, and has its peer certificate if it needs one. */
  readonly secured?: true;
  readonly accepts?: Acceptance;
  /** The answers to `connection`, `check` and `probe`. */
  readonly received?: number;
  readonly checked?: number;
  readonly probed?: true;
  /** From the first process: the numbers of the machine's processes that are members. */
  readonly processes?: readonly number[];
  readonly call?: Call;
}

export interface ToProcess {
  /** The first message. A restarted process thus runs the same configuration, whatever has happened to the file. */
  readonly start?: { readonly config: NodeConfig; readonly confirmed: Confirmations };
  /** The number of the client's socket that the message carries. */
  readonly connection?: number;
  /** Follows that message with the same number, and arrives even if the socket does not (`shared-port.ts`). */
  readonly check?: number;
  /** Asks for a sign of life (`watchdog.ts`), and names the machine's processes that hang. */
  readonly probe?: { readonly hung: readonly string[] };
  readonly call?: Call;
}
