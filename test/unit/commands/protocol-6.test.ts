/** The updates that nodes of peer protocol 6 forward by name have the effects and replies that those nodes expect. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { UpdateError, type UpdateReply } from '../../../src/node/api/api.ts';
import { fakeServer } from '../../support/fake-facts.ts';
import { FakeNode } from '../../support/fake-node.ts';

const past = '1';
const future = '9000000000000';

class Coordinator {
  readonly node = new FakeNode();
  readonly client = fakeServer(this.node).client;

  forward(operation: string, ...args: string[]): UpdateReply | CodedError {
    let result: UpdateReply | CodedError = null;
    this.node.update('k', operation, args.map(bytesOf), {}, (error, reply) => {
      result = error ?? (reply instanceof Uint8Array ? byteString(reply) : reply);
    });
    return result;
  }

  get context(): string {
    let context = '';
    this.node.readVersions('k', {}, (_, read) => {
      context = byteString(read!.context);
    });
    return context;
  }

  /** The value, and the expiry time if there is one. Empty if the key is absent. */
  get state(): string {
    const value = this.client.ask('get k').split('|')[1]!;
    const expireAt = this.client.ask('pexpiretime k').slice(1, -1);
    return Number(expireAt) > 0 ? `${value} ${expireAt}` : value;
  }
}

/** The state before, the update, its reply, and the state after. */
const cases: readonly (readonly [string, readonly [string, ...string[]], UpdateReply, string])[] = [
  ['', ['set', 'a', 'N', future], 1, `a ${future}`],
  ['5', ['set', 'a', 'N', '0'], null, '5'],
  ['', ['set', 'a', 'X', '0'], null, ''],
  [`5 ${future}`, ['set', 'a', 'XGK', '0'], '5', `a ${future}`],
  ['5', ['set', 'a', '', past], 1, ''],
  ['5', ['getex', future], '5', `5 ${future}`],
  [`5 ${future}`, ['getex', '0'], '5', '5'],
  ['5', ['getex', '0', 'ERR bad time'], new UpdateError('ERR bad time'), '5'],
  ['', ['getex', '0', 'ERR bad time'], null, ''],
  ['5', ['getdel'], '5', ''],
  ['5', ['append', 'ab'], 3, '5ab'],
  ['abc', ['setrange', '1', 'x'], 3, 'axc'],
  [`5 ${future}`, ['incr', '-7'], -2n, `-2 ${future}`],
  ['a', ['incr', '1'], new UpdateError('ERR value is not an integer or out of range'), 'a'],
  ['5', ['incrbyfloat', '0.5'], '5.5', '5.5'],
  ['a', ['bits', 'I u8 0 1', 'O FAIL', 'S u8 0 18446744073709551615', 'G u8 0 0'], [98n, null, 98n], 'b'],
  ['5', ['del'], 1, ''],
  ['', ['del'], 0, ''],
  ['5', ['delsame', '5', '0'], 1, ''],
  ['5', ['delsame', '6', '0'], 0, '5'],
  [`5 ${future}`, ['delsame', '5', '0'], 0, `5 ${future}`],
  ['5', ['expire', future, ''], 1, `5 ${future}`],
  ['5', ['expire', future, 'XX LT'], 0, '5'],
  ['5', ['expire', '-1', ''], 1, ''],
  [`5 ${future}`, ['persist'], 1, '5'],
  ['', ['@looking', 'k', 'incr', '1'], [1, 1n], '1'],
  ['5', ['@looking', 'k', 'incr', '1'], [0, 6n], '6'],
  ['', ['@looking', 'k', 'del'], [0, 0], ''],
  ['', ['@looking', 'k', '', 'a', future, '1'], [1, null], `a ${future}`],
];

describe('an update of peer protocol 6', () => {
  const coordinator = new Coordinator();
  const { client } = coordinator;

  it('has its reply and effect', () => {
    for (const [before, update, reply, after] of cases) {
      client.ask(before === '' ? 'del k' : `set k ${before.replace(' ', ' pxat ')}`);
      assert.deepEqual([coordinator.forward(...update), coordinator.state], [reply, after], String(update));
    }
  });

  it('compares and sets by causal context', () => {
    client.ask('set k a');
    const stale = coordinator.context;
    assert.equal(coordinator.forward('putmatch', stale, 'b', future, 'X'), 1);
    assert.equal(coordinator.forward('putmatch', stale, 'c', '0'), 0);
    assert.equal(coordinator.forward('delmatch', stale), 0);
    assert.equal(coordinator.state, `b ${future}`);
    assert.equal(coordinator.forward('delmatch', coordinator.context), 1);
    assert.equal(coordinator.forward('putmatch', coordinator.context, 'd', '0', 'X'), 0);
    assert.equal(coordinator.forward('delmatch', coordinator.context), 1);
    assert.equal(coordinator.state, '');
  });

  it('fails with the error of the node, not with an error reply', () => {
    const result = coordinator.forward('append', 'x'.repeat(coordinator.node.pairBytesMax));
    assert.equal((result as CodedError).code, 'pair-too-large');
  });
});
