/**
 * The autoscaler's HTTP endpoints: liveness, Prometheus metrics and the decision log.
 *
 * | Path           | Response                                                                  |
 * |----------------|---------------------------------------------------------------------------|
 * | `/health/live` | 200, or 503 if the last poll was too long ago                             |
 * | `/metrics`     | nodes, load signals, decisions and actions, in the Prometheus text format |
 * | `/decisions`   | the decision log as JSON, newest last                                     |
 *
 * All are read-only and unauthenticated. By default the autoscaler listens on no port.
 */

import { createServer, type Server, type ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import { Counter, Gauge, Registry } from '@prometheus-io/client';
import type { Decision, DecisionLog } from '../autoscale/decision-log.ts';
import type { ScalingAction } from './autoscaler.ts';
import { decisionJson } from './decision-lines.ts';

export interface EndpointOptions {
  readonly log: DecisionLog;
  /** The liveness check fails after this many milliseconds without a poll. */
  readonly silenceMsMax: number;
}

export interface ListenAddress {
  /** Undefined for all interfaces: IPv4, and IPv6 if available. */
  readonly host: string | undefined;
  readonly port: number;
}

/**
 * Parses `host:port`, `[::1]:port`, `*:port` (all interfaces) or `:port` (loopback).
 *
 * @throws Error with a message for the operator.
 */
export function listenAddressOf(text: string): ListenAddress {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]*)):(\d{1,5})$/.exec(text);
  const port = Number(match?.[3]);
  const host = match?.[1] ?? (match?.[2] === '' ? '127.0.0.1' : match?.[2]);
  if (host === '*' && port <= 65_535) return { host: undefined, port };
  if (host === undefined || !(port <= 65_535) || (isIP(host) === 0 && host !== 'localhost')) {
    throw new Error(`expected an address and a port, such as 127.0.0.1:9371; found ${JSON.stringify(text)}`);
  }
  return { host, port };
}

export class AutoscaleEndpoints {
  readonly #options: EndpointOptions;
  readonly #registry: Registry = new Registry();
  readonly #nodes: Gauge;
  readonly #measures: Gauge<'measure' | 'of'>;
  readonly #decisions: Counter<'action'>;
  readonly #actions: Counter<'action' | 'outcome'>;
  #polledAt: number = performance.now();
  #server: Server | undefined;

  constructor(options: EndpointOptions) {
    this.#options = options;
    const registers = [this.#registry];
    this.#nodes = new Gauge({
      name: 'dure_autoscale_nodes',
      help: 'Cluster members at the last poll',
      registers,
    });
    this.#measures = new Gauge({
      name: 'dure_autoscale_measure',
      help: 'Per-node load signal: its value, its target, their ratio, and the ratio with one node fewer',
      labelNames: ['measure', 'of'],
      registers,
    });
    this.#decisions = new Counter({
      name: 'dure_autoscale_decisions_total',
      help: 'Polls, by decision',
      labelNames: ['action'],
      registers,
    });
    this.#actions = new Counter({
      name: 'dure_autoscale_deeds_total',
      help: 'Scaling actions: nodes requested (add), decommissioned (leave) and deleted (remove)',
      labelNames: ['action', 'outcome'],
      registers,
    });
  }

  /** Records a poll and its decision. */
  recordPoll({ action, nodes, measures }: Decision): void {
    this.#polledAt = performance.now();
    this.#nodes.set(nodes);
    this.#decisions.inc({ action });
    this.#measures.reset();
    for (const { name, value, target, ratio, ratioOneLess } of measures) {
      const samples = { value, target, ratio, ratioOneLess };
      for (const [of, sample] of Object.entries(samples)) {
        // Omit the sample of an unknown value.
        if (!Number.isNaN(sample)) this.#measures.set({ measure: name, of }, sample);
      }
    }
  }

  recordAction({ action, error }: ScalingAction): void {
    this.#actions.inc({ action, outcome: error === '' ? 'ok' : 'failed' });
  }

  /** Starts listening and returns the port. @throws Error if the address cannot be bound. */
  async listen({ host, port }: ListenAddress): Promise<number> {
    const server = createServer((request, response) => {
      this.#respond(request.url ?? '', response).catch(() => response.destroy());
    });
    this.#server = server;
    await new Promise<void>((done, fail) => {
      server.once('error', fail);
      server.listen({ host, port }, done);
    });
    const address = server.address();
    return typeof address === 'object' && address !== null ? address.port : port;
  }

  async close(): Promise<void> {
    const server = this.#server;
    if (server === undefined) return;
    server.closeAllConnections();
    await new Promise((done) => server.close(done));
  }

  async #respond(path: string, response: ServerResponse): Promise<void> {
    if (path === '/health/live') {
      const sinceMs = Math.round(performance.now() - this.#polledAt);
      const live = sinceMs <= this.#options.silenceMsMax;
      send(response, live ? 200 : 503, 'application/json', JSON.stringify({ live, sinceMs }));
    } else if (path === '/metrics') {
      send(response, 200, this.#registry.contentType, await this.#registry.metrics());
    } else if (path === '/decisions') {
      const decisions = this.#options.log.entries.map(decisionJson);
      send(response, 200, 'application/json', JSON.stringify({ decisions }));
    } else send(response, 404, 'text/plain', 'Available paths: /health/live, /metrics and /decisions.\n');
  }
}

function send(response: ServerResponse, status: number, type: string, body: string): void {
  response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' });
  response.end(body);
}
