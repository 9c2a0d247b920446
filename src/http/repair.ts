/**
 * `POST /repair`: runs anti-entropy on demand. The response is a stream of JSON lines: progress about twice a
 * second, then the result. The repair continues if the client disconnects.
 *
 * The body may select one `partition`. With `all`, the node also compares the replica pairs that other nodes
 * are normally responsible for. Without it, running a repair on every node covers each pair once.
 */

import type { OutgoingHttpHeaders } from 'node:http';
import type { FastifyInstance } from 'fastify';
import type { NodeApi } from '../node/api/api.ts';
import type { RepairProgress } from '../node/api/repair.ts';
import type { Authenticator } from './api/authentication.ts';
import { MEMBERSHIP } from './api/route-access.ts';

/** A line of the stream. */
export interface RepairLine extends Omit<RepairProgress, 'beganAt'> {
  readonly node: string;
  readonly elapsedMs: number;
  readonly done: boolean;
  /** In the last line, why the replicas could not all be synchronized; empty on success. */
  readonly error: string;
}

const progressIntervalMs = 500;
const runsMax = 4;
/** Lines are dropped while more than this many bytes are buffered for the client. */
const unreadBytesMax = 64 * 1024;

interface RepairBody {
  readonly partition?: number;
  readonly all?: boolean;
}

export function addRepairRoute(app: FastifyInstance, node: NodeApi, authenticator: Authenticator): void {
  let runs = 0;
  const partitions = node.table.partitionCount;
  const schema = {
    body: {
      type: ['object', 'null'],
      // With `additionalProperties`, Fastify would silently drop a misspelt field and repair all partitions.
      propertyNames: { enum: ['partition', 'all'] },
      properties: {
        partition: { type: 'integer', minimum: 0, maximum: partitions - 1 },
        all: { type: 'boolean' },
      },
    },
  };
  app.post<{ Body: RepairBody | null | undefined }>(
    '/repair',
    { ...MEMBERSHIP, schema },
    (request, reply) => {
      authenticator.nodeFor(request).audit('repair', '');
      if (runs >= runsMax) {
        reply.code(429).send({ error: `${runsMax} repairs are already running on this node` });
        return reply;
      }
      const { partition, all } = request.body ?? {};
      runs++;
      reply.hijack();
      const out = reply.raw;
      out.writeHead(200, {
        ...(reply.getHeaders() as OutgoingHttpHeaders),
        'content-type': 'application/x-ndjson',
        'cache-control': 'no-store',
      });
      let last: RepairProgress | undefined;
      const write = (progress: RepairProgress, done: boolean, error: string): void => {
        if (out.destroyed || out.writableLength > unreadBytesMax) return;
        const { beganAt, ...rest } = progress;
        const elapsedMs = Math.round(node.monotonic() - beganAt);
        const line: RepairLine = { node: node.id, ...rest, elapsedMs, done, error };
        out.write(`${JSON.stringify(line)}\n`);
      };
      const timer = setInterval(() => {
        if (last !== undefined) write(last, false, '');
      }, progressIntervalMs);
      timer.unref();
      node.repair(
        { ...(partition === undefined ? {} : { partitions: [partition] }), ...(all === true ? { all } : {}) },
        (progress) => {
          if (last === undefined) write(progress, false, '');
          last = progress;
        },
        (error, progress) => {
          runs--;
          clearInterval(timer);
          write(progress, true, error?.message ?? '');
          out.end();
        },
      );
      return reply;
    },
  );
}
