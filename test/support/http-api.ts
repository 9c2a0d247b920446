/**
 * The HTTP server on a free port, backed by a `FakeNode`.
 *
 * Unless a test sets up its own authentication, its requests for data come from a user with key patterns and without dangerous
 * commands, as docs/operating/users.md recommends. Such a user exercises more code than an unrestricted one.
 */

import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { MemoryStorage } from '../../src/adapters/storage/memory-storage.ts';
import { Histogram } from '../../src/base/histogram.ts';
import { Prng } from '../../src/base/prng.ts';
import { emptySet } from '../../src/causality/version-set.ts';
import type { PeerCertificateView } from '../../src/http/certificate.ts';
import { HttpServer, type HttpServerOptions } from '../../src/http/http-server.ts';
import type { RespServerView } from '../../src/http/node-metrics.ts';
import type { Log } from '../../src/ports/log.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { KIND_STRING } from '../../src/rows/row.ts';
import { type RowVersions, rowOfVersions } from '../../src/rows/siblings.ts';
import { FakeNode } from './fake-node.ts';
import { type FakeClient, fakeServer } from './fake-server.ts';
import { virtualEnvironment } from './report-environment.ts';

/** Returns the statistics of an idle RESP server. */
export function idleRespServer(): RespServerView {
  const none = {
    connectionsReceived: 0,
    connectionsRejected: 0,
    connectionsDropped: 0,
    subscribersDropped: 0,
    protocolErrors: 0,
  };
  const counts = { commands: 0, commandsRefused: 0, saturatedMs: 0, inputBytes: 0, outputBytes: 0 };
  return {
    connectionCount: 0,
    bufferedBytes: 0,
    statistics: { ...none, ...counts, latency: new Histogram() },
  };
}

/** Peers that use TLS, but still accept plain text. */
const peers: PeerCertificateView = {
  isRequired: false,
  isOwn: true,
  certificates: {
    now: {
      expiresAt: Date.now() + 365 * 24 * 3_600_000,
      validities: [],
      authorities: {
        issuer: { subject: 'CN=test', fingerprint: 'AB' },
        trusted: [{ subject: 'CN=test', fingerprint: 'AB' }],
      },
    },
    problem: '',
  },
  unproven: new Map(),
  makeToken: () => ({ token: 'dure-join-x', expiresAt: new Date().toISOString() }),
};

/** The pattern matches the keys of tests, but neither the empty key nor the stored form of internal keys and of other databases. */
const applicationRules = 'on >s3cret ~[^\xff]* &* +@all -@dangerous';
const applicationLogin = `Basic ${btoa('application:s3cret')}`;
const dataRoutes = /^\/v1\/(keys|batch|transactions|messages)/;

export interface HttpApi {
  readonly node: FakeNode;
  /** A Redis connection to the same node. */
  readonly client: FakeClient;
  readonly port: number;
  /** Events that were logged. */
  readonly logged: string[];
  /** Sends a request to `path`. */
  ask(path: string, init?: RequestInit): Promise<Response>;
  /** Sends raw bytes, and returns all that arrives until the connection is closed. */
  raw(text: string | Uint8Array, timeoutMs?: number): Promise<string>;
}

/** `password` is that of the default user. */
export type HttpApiOptions = Partial<HttpServerOptions> & { readonly password?: string };

/** Runs a test against a started server, and closes it. */
export async function withHttpApi(
  run: (api: HttpApi) => Promise<void>,
  { password, ...options }: HttpApiOptions = {},
  node: FakeNode = new FakeNode(),
  drain: (graceMs: number) => Promise<number> = async () => 0,
): Promise<void> {
  const logged: string[] = [];
  const log: Log = { write: (_level, event, fields) => logged.push(`${event} ${JSON.stringify(fields)}`) };
  const sources = {
    node,
    respServer: idleRespServer(),
    version: '1.2.3',
    fault: () => undefined,
    drain,
    peers,
    certificates: peers.certificates,
  };
  const { dispatcher, serverContext, client } = fakeServer(node);
  serverContext.password = password;
  const commands = dispatcher.context;
  const { default: owner } = commands.users;
  const hasOwnUsers = !owner.isOpen || owner.permissions !== undefined || 'commands' in options;
  // Creating the user would use up a failure that the test has prepared.
  const isRestricted = !hasOwnUsers && node.failures.length === 0;
  if (isRestricted) {
    const { length } = node.log;
    assert.equal(client.ask(`ACL SETUSER application ${applicationRules}`), '+OK|');
    node.log.length = length;
  }
  const storage = new MemoryStorage({ random: new Prng(1) });
  const reports = { statistics: dispatcher.statistics, storage, tls: {}, environment: virtualEnvironment() };
  const server = new HttpServer({ port: 0, commands, ...options }, { ...sources, reports }, log);
  const port = await server.listen();
  const ask = (path: string, init?: RequestInit): Promise<Response> => {
    const headers = new Headers(init?.headers);
    if (isRestricted && dataRoutes.test(path) && !headers.has('authorization'))
      headers.set('authorization', applicationLogin);
    return fetch(`http://127.0.0.1:${port}${path}`, { ...init, headers });
  };
  const raw = (text: string | Uint8Array, timeoutMs = 30_000): Promise<string> =>
    new Promise((resolve) => {
      let received = '';
      const socket = connect(port, '127.0.0.1', () => socket.write(text));
      socket.setTimeout(timeoutMs, () => {
        received += '(silence)';
        socket.destroy();
      });
      socket.on('data', (chunk) => {
        received += chunk.toString('latin1');
      });
      socket.on('error', () => {});
      socket.on('close', () => resolve(received));
    });
  try {
    await run({ node, client, port, logged, ask, raw });
  } finally {
    await server.close();
  }
}

/** Stores siblings under a key. @param values oldest first, each with its expiry time, or 0 for none */
export function putSiblings(
  node: FakeNode,
  key: string,
  values: readonly (readonly [Uint8Array, number])[],
): void {
  const events = values.map((_, i) => ({ actor: i + 1, counter: 1, time: node.now - 1000 + i, logical: 0 }));
  const siblings = values.map(([value, expireAt], i) => {
    return { event: events[i]!, value: { kind: KIND_STRING, value, expireAt } };
  });
  const set: RowVersions = { ...emptySet(), vector: events, siblings };
  node.rows.set(key, rowOfVersions(rowKeyOf(key), set)!);
}
