/** Sends the replicator's pipelines to Dure, over one linearizable connection per node and database. It never retries. */

import { ErrorReply, type RespValue } from '../../../resp/value.ts';
import { type Cluster, PermissionError } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import { ConnectionError, type RespConnection } from '../../resp-connection.ts';
import { linearizableCluster } from './linearizable-cluster.ts';
import type { Pipeline, PipelineResult } from './replay-plan.ts';

export class PipelineSender {
  readonly #cluster: Cluster;
  readonly #warn: (message: string) => void;
  readonly #connections = new Map<string, RespConnection>();

  constructor(cluster: Cluster, warn: (message: string) => void) {
    this.#cluster = linearizableCluster(cluster);
    this.#warn = warn;
  }

  /** Sends a pipeline once. @throws TransferError if a permission is missing */
  async send(pipeline: Pipeline): Promise<PipelineResult> {
    let connection: RespConnection | undefined;
    try {
      connection = await this.#connectionOf(pipeline);
      const replies = await connection.pipeline(pipeline.commands);
      for (const reply of replies) {
        if (reply instanceof ErrorReply && reply.code === 'NOPERM') {
          throw new PermissionError(reply, this.#cluster.user);
        }
      }
      if (replies.some(isCrossSlotError)) {
        this.#warn(
          'Dure refuses commands over several slots, so their keys are copied whole each time, which loads the source. Run CONFIG SET cross-slot atomic in Dure',
        );
      }
      return replies;
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      await this.#cluster.refresh();
      if (connection === undefined || !error.wasSent) return 'not-sent';
      if (error.message.includes('no answer')) {
        this.#warn(
          `${error.message}. If node ${pipeline.node} is frozen and resumes after the cut-over, it may still apply the writes that it was sent; restart it before the cut-over`,
        );
      }
      return 'unknown';
    }
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  async #connectionOf({ node, database }: Pipeline): Promise<RespConnection> {
    const name = `${database} ${node}`;
    const known = this.#connections.get(name);
    if (known?.isOpen) return known;
    const connection = await this.#cluster.connect(node);
    const reply = database === 0 ? undefined : await connection.call(['SELECT', database]);
    if (!(reply instanceof ErrorReply)) {
      this.#connections.set(name, connection);
      return connection;
    }
    connection.close();
    if (reply.code === 'NOPERM') throw new PermissionError(reply, this.#cluster.user);
    throw new TransferError(`cannot select database ${database}: ${reply.text}`);
  }
}

function isCrossSlotError(reply: RespValue): boolean {
  if (Array.isArray(reply)) return reply.some(isCrossSlotError);
  return reply instanceof ErrorReply && reply.code === 'CROSSSLOT';
}
