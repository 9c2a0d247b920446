/** A minimal request for each operation of the HTTP API, for tests of the properties that all operations share. */

import type { RawRequest } from './http-raw.ts';

/** A valid request for an operation. */
export interface Sample {
  readonly operation: string;
  readonly path: string;
  readonly sent: RawRequest;
}

export const json = { 'content-type': 'application/json' };
export const text = (body: string): RawRequest => ({ method: 'PUT', body });
export const batch = (...operations: readonly object[]): RawRequest => ({
  method: 'POST',
  headers: json,
  body: JSON.stringify({ operations }),
});

export const patch = (body: string, type = 'merge-patch'): RawRequest => ({
  method: 'PATCH',
  headers: { 'content-type': `application/${type}+json` },
  body,
});

export const post = (body: object): RawRequest => ({
  method: 'POST',
  headers: json,
  body: JSON.stringify(body),
});
const joiningMember = { id: 'n4', host: '10.0.0.4', peerPort: 7371 };

/** One sample for each operation. */
export const plain: readonly Sample[] = [
  { operation: 'getKey', path: '/v1/keys/json', sent: {} },
  { operation: 'headKey', path: '/v1/keys/json', sent: { method: 'HEAD' } },
  { operation: 'putKey', path: '/v1/keys/new', sent: text('v') },
  { operation: 'patchKey', path: '/v1/keys/json', sent: patch('{"b":1}') },
  { operation: 'deleteKey', path: '/v1/keys/json', sent: { method: 'DELETE' } },
  { operation: 'listKeys', path: '/v1/keys', sent: {} },
  { operation: 'getTop', path: '/v1/top', sent: {} },
  { operation: 'getUsage', path: '/v1/usage', sent: {} },
  { operation: 'batch', path: '/v1/batch', sent: batch({ op: 'get', key: 'json' }) },
  { operation: 'transact', path: '/v1/transactions', sent: batch({ op: 'put', key: 'new', value: 1 }) },
  { operation: 'listen', path: '/v1/messages?channel=a', sent: {} },
  { operation: 'publish', path: '/v1/messages?channel=a', sent: { method: 'POST', body: 'hello' } },
  { operation: 'followChanges', path: '/v1/changes', sent: {} },
  { operation: 'describeFeed', path: '/v1/changes/feed', sent: {} },
  { operation: 'enableFeed', path: '/v1/changes/feed', sent: { method: 'PUT' } },
  { operation: 'disableFeed', path: '/v1/changes/feed', sent: { method: 'DELETE' } },
  { operation: 'listPolicies', path: '/v1/policies', sent: {} },
  { operation: 'setPolicy', path: '/v1/policies/p', sent: { method: 'PUT', headers: json, body: '"PC/EC"' } },
  {
    operation: 'setMaintenance',
    path: '/v1/maintenance',
    sent: { method: 'PUT', headers: json, body: '{"durationMs":1000}' },
  },
  {
    operation: 'acceptLoss',
    path: '/v1/accept-loss',
    sent: { method: 'POST', headers: json, body: '{"disks":[{"node":"n2","id":1}]}' },
  },
  { operation: 'unsetPolicy', path: '/v1/policies/p', sent: { method: 'DELETE' } },
  { operation: 'getTopology', path: '/v1/topology', sent: {} },
  { operation: 'joinNode', path: '/v1/nodes', sent: post(joiningMember) },
  { operation: 'makeJoinToken', path: '/v1/nodes/token', sent: post({}) },
  { operation: 'leaveNode', path: '/v1/nodes/n2/leave', sent: { method: 'POST' } },
  { operation: 'drainNode', path: '/v1/nodes/n1/drain', sent: post({ graceMs: 0 }) },
  { operation: 'removeNode', path: '/v1/nodes/n2/remove', sent: { method: 'POST' } },
  { operation: 'replaceNode', path: '/v1/nodes/n2/replace', sent: post({ member: joiningMember }) },
  { operation: 'weighNode', path: '/v1/nodes/n2/weight', sent: { ...post({ weight: 2 }), method: 'PUT' } },
  { operation: 'cancelChange', path: '/v1/topology/cancel', sent: { method: 'POST' } },
  { operation: 'changeSite', path: '/v1/topology/sites', sent: post({ name: 'eu', role: 'full' }) },
  { operation: 'forceTopology', path: '/v1/topology/force', sent: post({ gone: ['n2', 'n3'] }) },
];

/** The topology changes, which have the same responses. */
export const changes: readonly Sample[] = plain.filter(({ path, sent }) => {
  return /^\/v1\/(nodes|topology)/.test(path) && sent.method !== undefined;
});
/** The operations that need no password, like `/members`. */
export const open: ReadonlySet<string> = new Set(['getTopology']);
