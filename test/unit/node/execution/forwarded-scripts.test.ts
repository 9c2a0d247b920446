/** A script's source is sent to a coordinator once. Later requests carry only its hash. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import {
  REQUEST_DEFAULTS,
  type TransactionFunction,
  type UpdateReply,
} from '../../../../src/node/api/api.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { textBody } from '../../../support/pumped-values.ts';

const sha = 'a'.repeat(40);
const text = '-- a long script\n'.repeat(1000);

/** Counts its runs in a key, and describes its arguments. */
const count: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ...others]) {
    const runs = (view.get(byteString(key!))?.value.length ?? 0) + 1;
    view.put(byteString(key!), textBody('x'.repeat(runs)), false);
    return `${runs}: ${others.map((arg) => (byteString(arg) === text ? 'source' : arg.length)).join(' ')}`;
  },
};

function begin() {
  const cluster = new PumpedCluster({ updates: new Map([['count', count]]) });
  const key = cluster.keyOf('n1');
  const node = cluster.node('n2');
  /**
   * Sends the transaction from a node that is not its coordinator. Returns the reply, and whether the source was sent.
   */
  const send = () => {
    let [source, reply]: [Uint8Array | undefined, UpdateReply] = [undefined, null];
    node.scripts.note({ sha, source: bytesOf(text) });
    node.scripts.find(sha, (script) => {
      source = script!.source;
    });
    const args = [bytesOf(key), source!, bytesOf(''), source!, bytesOf('y'.repeat(600))];
    node.update(key, 'count', args, REQUEST_DEFAULTS, (error, answered) => {
      reply = error?.message ?? answered;
    });
    let bytes = 0;
    cluster.watch = (from, to, frame) => {
      if (from === 'n2' && to === 'n1') bytes += frame.length;
    };
    cluster.pump();
    return { reply, isSent: bytes > text.length };
  };
  return { cluster, send };
}

describe('a script that is run at another node', () => {
  it('has its source sent only the first time, and runs once per request', () => {
    const { cluster, send } = begin();
    assert.deepEqual(send(), { reply: '1: source 0 source 600', isSent: true });
    assert.deepEqual(send(), { reply: '2: source 0 source 600', isSent: false });
    cluster.finish();
  });

  it('has its source sent again after SCRIPT FLUSH', () => {
    const { cluster, send } = begin();
    send();
    cluster.node('n3').scripts.flush(() => {});
    cluster.pump();
    assert.deepEqual(send(), { reply: '2: source 0 source 600', isSent: true });
    cluster.finish();
  });
});

it('a script lookup waits for a slow node that is the only one with the source', () => {
  const cluster = new PumpedCluster();
  cluster.node('n1').scripts.note({ sha, source: bytesOf(text) });
  cluster.hold('n1', 'n2');
  const found: (number | undefined)[] = [];
  cluster.node('n2').scripts.find(sha, (script) => found.push(script?.source.length));
  cluster.advance(700);
  cluster.releaseAll();
  cluster.pump();
  assert.deepEqual(found, [text.length]);
  cluster.finish();
});
