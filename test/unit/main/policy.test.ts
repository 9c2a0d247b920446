/**
 * `dure policy` against small HTTP servers: which nodes it calls, its output, and how it reports differences between
 * nodes.
 */

import assert from 'node:assert/strict';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, it } from 'node:test';
import type { Outcome } from '../../../src/base/errors.ts';
import type { PoliciesResponse, PolicyJson } from '../../../src/http/api/policies.ts';
import { type ProblemCode, problemBody } from '../../../src/http/api/problem.ts';
import { clusterView } from '../../../src/http/client/cluster-view.ts';
import { differencesOf } from '../../../src/http/client/policy-differences.ts';
import { runPolicyChange, runPolicyList } from '../../../src/main/cli/policy.ts';
import { formatPrefix, mergePolicies, renderPolicies } from '../../../src/main/cli/policy-view.ts';
import type { PoliciesStatus } from '../../../src/node/api/status.ts';
import { Statuses } from '../../support/statuses.ts';

const closers: (() => void)[] = [];
afterEach(() => {
  for (const close of closers.splice(0)) close();
});

interface Reply {
  readonly status: number;
  readonly body: unknown;
}
interface RecordedRequest {
  readonly id: string;
  readonly method: string;
  readonly url: string;
  readonly body: string;
  readonly authorization: string | undefined;
}
type Responder = (requests: RecordedRequest) => Reply | 'cut';

/** Starts three nodes, and records their requests. */
async function cluster(
  respond: Responder,
  statuses: Statuses = new Statuses(),
): Promise<{ requests: RecordedRequest[]; node: string }> {
  const requests: RecordedRequest[] = [];
  const ports: number[] = [];
  for (const status of statuses.answers) {
    const server = createServer(async (request: IncomingMessage, response) => {
      let body = '';
      for await (const chunk of request) body += String(chunk);
      const { method = '', url = '', headers } = request;
      if (url === '/status') {
        response.end(JSON.stringify(status));
        return;
      }
      const call: RecordedRequest = {
        id: status.node,
        method,
        url,
        body,
        authorization: headers.authorization,
      };
      requests.push(call);
      const reply = respond(call);
      if (reply === 'cut') response.destroy();
      else
        response
          .writeHead(reply.status, { 'content-type': 'application/json' })
          .end(JSON.stringify(reply.body));
    });
    await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
    closers.push(() => {
      server.closeAllConnections();
      server.close();
    });
    ports.push((server.address() as AddressInfo).port);
  }
  for (const { members } of statuses.answers)
    for (const [i, member] of members.entries()) member.httpPort = ports[i]!;
  return { requests, node: `127.0.0.1:${ports[0]}` };
}

interface CommandResult {
  readonly code: number;
  readonly out: string;
  readonly stderr: string;
}

async function capture(
  run: (out: { write(text: string): void }, errors: { write(text: string): void }) => Promise<number>,
): Promise<CommandResult> {
  let out = '';
  let stderr = '';
  const code = await run(
    {
      write: (text) => {
        out += text;
      },
    },
    {
      write: (text) => {
        stderr += text;
      },
    },
  );
  return { code, out, stderr };
}

interface Overrides {
  readonly database?: number;
  readonly json?: boolean;
  readonly environment?: NodeJS.ProcessEnv;
}

const options = (node: string, { json = false, environment = {} }: Overrides = {}) => ({
  node,
  config: '',
  dataDir: '/nonexistent',
  environment,
  json,
});

function change(
  node: string,
  prefix: string,
  policyText: string | undefined,
  overrides?: Overrides,
): Promise<CommandResult> {
  const changeOptions = {
    ...options(node, overrides),
    database: overrides?.database ?? 0,
    prefix,
    policyText,
  };
  return capture((out, errors) => runPolicyChange(changeOptions, out, errors));
}

function list(node: string, overrides?: Overrides): Promise<CommandResult> {
  return capture((out, errors) => runPolicyList(options(node, overrides), out, errors));
}

const problem = (code: ProblemCode, outcome: Outcome, message: string): Reply => {
  const body = problemBody({ code, outcome, message }, false);
  return { status: body.status, body };
};

const numbers = {
  r: 2,
  w: 2,
  quorum: 'sloppy',
  conflicts: 'last-write-wins',
  siblingsRead: 'newest',
  ttl: '0',
} as const;
const byDefault: PolicyJson = { prefix: '', policy: 'PA/EC', ...numbers, origin: 'default' };
const known: PoliciesStatus = {
  atRunTime: 1,
  changedAt: 1_700_000_000_000,
  fingerprint: 'aa',
  inForce: 'bb',
};
const nodeResult = (id: string, policies: readonly PolicyJson[], of: PoliciesStatus = known) => ({
  id,
  address: `${id}:8371`,
  answer: { node: id, replicas: 3, policies, known: of } satisfies PoliciesResponse,
  problem: '',
});

describe('dure policy set and unset', () => {
  it('calls one node with the exact prefix, and names the members that missed the change', async () => {
    const { requests, node } = await cluster(({ method }) => ({
      status: 200,
      body:
        method === 'PUT'
          ? { prefix: 'a/b ä', policy: 'PC/EC', acknowledged: ['n1', 'n2'], missed: ['n3'] }
          : { prefix: '', acknowledged: ['n1', 'n2', 'n3'], missed: [] },
    }));
    const set = await change(node, 'a/b ä', 'PC/EC');
    assert.deepEqual(
      requests.map(({ id, method, url, body }) => [id, method, url, body]),
      [['n1', 'PUT', '/v1/policies/a%2Fb%20%C3%A4', '"PC/EC"']],
    );
    assert.equal(set.code, 0);
    assert.match(
      set.out,
      /^PC\/EC for keys that begin with "a\/b ä", on n1, n2\.\nMissed: n3\. It uses the previous policy/,
    );
    const unset = await change(node, '', undefined);
    assert.deepEqual(
      [requests[1]!.method, requests[1]!.url, requests[1]!.body],
      ['DELETE', '/v1/policies/', ''],
    );
    assert.equal(
      unset.out,
      'Reset to the configured policy for keys without a rule of their own, on n1, n2, n3.\n',
    );
    const json = await change(node, '', undefined, { json: true });
    assert.deepEqual(JSON.parse(json.out), {
      node: 'n1',
      prefix: '',
      acknowledged: ['n1', 'n2', 'n3'],
      missed: [],
    });
  });

  it('names the database of the keys, if it is not 0', async () => {
    const { requests, node } = await cluster(({ url }) => ({
      status: 200,
      body: {
        prefix: url.includes('cart') ? 'cart:' : '',
        db: 3,
        policy: 'PC/EC',
        acknowledged: ['n1'],
        missed: [],
      },
    }));
    const { out } = await change(node, 'cart:', 'PC/EC', { database: 3 });
    assert.equal(requests[0]!.url, '/v1/policies/cart%3A?db=3');
    assert.equal(out, 'PC/EC for keys that begin with cart: (database 3), on n1.\n');
    const whole = await change(node, '', 'PC/EC', { database: 3 });
    assert.equal(whole.out, 'PC/EC for keys of database 3, on n1.\n');
  });

  it('tries the next node only if the first did nothing and another may succeed', async () => {
    const done: Reply = {
      status: 200,
      body: { prefix: 'a', policy: 'PC/EC', acknowledged: ['n2'], missed: [] },
    };
    const cases: readonly (readonly [Reply | 'cut', requestCount: number, code: number, RegExp])[] = [
      [problem('unavailable', 'fail', 'it is stopping'), 2, 0, /^$/],
      [problem('clock-offset', 'fail', 'its clock'), 2, 0, /^$/],
      [
        problem('invalid', 'none', 'W=4 is impossible with N=3'),
        1,
        1,
        /^dure: W=4 is impossible with N=3\n$/,
      ],
      [problem('storage-failed', 'unknown', 'the disk'), 1, 1, /^dure: n1 \(.*\): the disk\n$/],
      [problem('unauthorized', 'none', 'password'), 1, 1, /--config, or set DURE_PASSWORD/],
      [{ status: 404, body: { error: 'no such page' } }, 2, 0, /^$/],
      ['cut', 1, 1, /n1 .*: .*; the change may or may not have been accepted\n$/],
    ];
    for (const [reply, requestCount, code, pattern] of cases) {
      const { requests, node } = await cluster(({ id }) => (id === 'n1' ? reply : done));
      const result = await change(node, 'a', 'PC/EC');
      assert.equal(requests.length, requestCount, JSON.stringify(reply));
      assert.equal(result.code, code);
      assert.match(result.stderr, pattern);
    }
  });

  it('distinguishes a wrong password from a missing one', async () => {
    const { node } = await cluster(() => problem('unauthorized', 'none', 'password'));
    const wrong = await change(node, 'a', 'PC/EC', { environment: { DURE_PASSWORD: 'guess' } });
    assert.match(wrong.stderr, /rejected this password/);
  });

  it('reports a disabled data API, and names the Redis command to use instead', async () => {
    for (const body of [{ error: 'no such page' }, problem('no-such-page', 'fail', 'no page').body]) {
      const { requests, node } = await cluster(() => ({ status: 404, body }));
      const { code, stderr } = await change(node, 'a', 'PC/EC');
      assert.equal(code, 1);
      assert.equal(requests.length, 3, 'another node may have it enabled');
      assert.match(stderr, /n3 .*http\.api.*DURE\.POLICY at its Redis port does the same\n$/);
    }
  });

  it('sends the password from the environment, but not in its probes', async () => {
    const body = { prefix: '', policy: 'PC/EC', acknowledged: ['n1'], missed: [] };
    const { requests, node } = await cluster(() => ({ status: 200, body }));
    await change(node, '', 'PC/EC', { environment: { DURE_PASSWORD: 'secret' } });
    const [probes, calls] = [requests.slice(0, -1), requests.slice(-1)];
    assert.ok(probes.every(({ method, authorization }) => method === 'HEAD' && authorization === undefined));
    assert.equal(calls[0]!.authorization, 'Bearer secret');
  });

  it('reports that no node responds, or that none serves requests', async () => {
    await assert.rejects(change('127.0.0.1:1', 'a', 'PC/EC'), {
      exitCode: 1,
      message: /no node answers:\n {2}127\.0\.0\.1:1: nothing listens there/,
    });
    const statuses = new Statuses();
    for (const answer of statuses.answers) answer.fault = 'it is starting';
    const { requests, node } = await cluster(() => 'cut', statuses);
    const none = await change(node, 'a', 'PC/EC');
    assert.equal(requests.length, 0);
    assert.match(none.stderr, /no node is accepting requests/);
  });
});

describe('dure policy list', () => {
  it('calls every node, and prints the policies that they share once', async () => {
    const { requests, node } = await cluster(({ id }) => {
      if (id === 'n3') return 'cut';
      return { status: 200, body: { node: id, replicas: 3, policies: [byDefault], known } };
    });
    const shown = await list(node);
    assert.deepEqual(requests.map(({ id, url }) => `${id} ${url}`).sort(), [
      'n1 /v1/policies',
      'n2 /v1/policies',
      'n3 /v1/policies',
    ]);
    assert.equal(shown.code, 0);
    assert.equal(
      shown.out,
      'PREFIX     POLICY  R  W  QUORUM  CONFLICTS        TTL  SET\n' +
        '(default)  PA/EC   2  2  sloppy  last-write-wins  -    default\n',
    );
    assert.match(shown.stderr, /^dure: n3 .*: the connection was reset\n$/);
    const { policies, nodes, agreed } = JSON.parse((await list(node, { json: true })).out);
    assert.equal(agreed, true);
    assert.deepEqual(policies, [{ ...byDefault, nodes: ['n1', 'n2'] }]);
    assert.deepEqual(
      nodes.map(({ id, known: of }: { id: string; known: unknown }) => [id, of]),
      [
        ['n1', known],
        ['n2', known],
        ['n3', null],
      ],
    );
  });

  it('shows both versions if nodes differ, with the reason', () => {
    const now = known.changedAt + 60_000;
    const setAt = new Date(known.changedAt).toISOString();
    const cart: PolicyJson = {
      ...numbers,
      prefix: 'cart:',
      policy: 'PC/EC',
      quorum: 'strict',
      origin: 'run-time',
      setAt,
    };
    const old = { ...known, changedAt: known.changedAt - 5000, fingerprint: 'cc', inForce: 'dd' };
    const view = mergePolicies([
      nodeResult('n1', [byDefault, cart]),
      nodeResult('n2', [byDefault, cart]),
      nodeResult('n3', [byDefault], old),
    ]);
    const text = renderPolicies(view, now);
    assert.match(text, /\(default\) .* n1, n2, n3\n/);
    assert.match(text, /cart: +PC\/EC +2 +2 +strict +last-write-wins +- +run-time, 1m ago +n1, n2\n/);
    assert.match(text, /! n3 is missing policy changes .*5\.0s older than the newest on n1.*\.\n$/);
  });

  it('reports a difference only in the policies that are in effect', () => {
    const here = { node: 'n1', known };
    assert.deepEqual(differencesOf([]), []);
    assert.deepEqual(differencesOf([here, { node: 'n2', known }]), []);
    const [configured] = differencesOf([here, { node: 'n2', known: { ...known, inForce: 'ee' } }]);
    assert.equal(configured!.node, '');
    assert.equal(configured!.what, 'n2 and n1 use different policies');
    assert.deepEqual(differencesOf([here, { node: 'n2', known: { ...known, fingerprint: 'ff' } }]), []);
  });

  it('shows any prefix on one line', () => {
    assert.equal(formatPrefix({ prefix: '' }), '(default)');
    assert.equal(formatPrefix({ prefix: 'straße:' }), 'straße:');
    assert.equal(formatPrefix({ prefix: 'a\n\x1b[2J"' }), '"a\\x0a\\x1b[2J\\""');
    assert.equal(formatPrefix({ prefixBase64: 'AP8=' }), '"\\x00\\xff"');
    assert.equal(formatPrefix({ prefix: '\u202eabc' }), '"\\xe2\\x80\\xaeabc"');
  });
});

describe('dure status', () => {
  it('reports that nodes have different policies, and how far one is behind', () => {
    const statuses = new Statuses();
    assert.deepEqual(clusterView(statuses.report()).reasons, []);
    for (const answer of statuses.answers) answer.policies = { ...known };
    statuses.of('n3').policies = {
      ...known,
      changedAt: known.changedAt - 120_000,
      fingerprint: '00',
      inForce: '00',
    };
    const { reasons, verdict } = clusterView(statuses.report());
    assert.equal(verdict, 'degraded');
    assert.equal(reasons.length, 1);
    const [{ code, subject, what }] = reasons as [(typeof reasons)[0]];
    assert.deepEqual([code, subject], ['policies-differ', 'n3']);
    assert.match(what, /n3 is missing policy changes .*2m older than the newest on n1/);
  });
});
