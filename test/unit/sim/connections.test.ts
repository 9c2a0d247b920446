/** The oracle for the order of a connection, on histories that are written by hand. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { checkOrder, type SentCommand } from '../../../sim/workloads/connections.ts';
import type { Reply } from '../../../sim/world/resp.ts';
import { ErrorReply } from '../../../src/resp/value.ts';

const set = (value: string, reply: Reply = 'OK'): SentCommand => ({ name: 'SET', key: 'k', value, reply });
const get = (reply: Reply): SentCommand => ({ name: 'GET', key: 'k', value: '', reply });

it('a read returns the last acknowledged write, or one of unknown outcome', () => {
  const unknown = set('2', new ErrorReply('UNKNOWN', ''));
  assert.equal(checkOrder([get(null), set('1'), unknown, get('1'), get('2')], true), undefined);
  assert.equal(checkOrder([set('1'), set('2'), get('1')], true)?.oracle, 'P6');
  assert.equal(checkOrder([set('1'), get(null)], true)?.oracle, 'P6');
});

it('without a log it may return an older write, but no later or failed one', () => {
  assert.equal(checkOrder([set('1'), set('2'), get('1')], false), undefined);
  assert.equal(checkOrder([get('1'), set('1')], false)?.oracle, 'P2');
  assert.equal(checkOrder([set('1', new ErrorReply('TRYAGAIN', '')), get('1')], false)?.oracle, 'P2');
});
