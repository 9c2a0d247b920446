/** Edge cases of streams, with the replies of Redis 7.2. Random commands are compared in `test/differential/streams.ts`. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const greatest = '18446744073709551615';
const wrongId = /^-ERR Invalid stream ID/;

/** Creates a stream `log` with 10-0, 20-0 and 30-0. The first two were delivered to `ann` of the group `crew`. */
function filled(): (line: string) => string {
  const { client } = fakeServer(new FakeNode());
  for (const time of [10, 20, 30]) client.ask(`xadd log ${time} n ${time}`);
  client.ask('xgroup create log crew 0');
  client.ask('xreadgroup group crew ann count 2 streams log >');
  return (line) => client.ask(line);
}

describe('ids', () => {
  it('keep the milliseconds that were passed to XADD, which fails if the sequence would overflow', () => {
    const ask = filled();
    ask(`xadd log 40-${greatest} n 1`);
    assert.match(ask('xadd log 40-* n 2'), /^-ERR The ID specified in XADD is equal or smaller/);
    assert.equal(ask('xadd log 41-* n 2'), '$4|41-0|');
    assert.equal(ask('xadd log 41-* n 3'), '$4|41-1|');
  });

  it('have 127 characters at most', () => {
    const ask = filled();
    assert.equal(ask(`xdel log ${'10'.padStart(127, '0')}`), ':1|');
    assert.match(ask(`xdel log ${'20'.padStart(128, '0')}`), wrongId);
  });

  it('are not validated if the key or the group does not exist', () => {
    const ask = filled();
    assert.equal(ask('xdel other what'), ':0|');
    assert.equal(ask('xack log others what'), ':0|');
    assert.match(ask('xack log crew what'), wrongId);
  });

  it('cannot be set below the last entry or a deleted one', () => {
    const ask = filled();
    assert.match(ask('xsetid log 25'), /^-ERR .* smaller than the target stream top item/);
    ask('xdel log 30');
    assert.match(ask('xsetid log 25'), /^-ERR .* smaller than current max_deleted_entry_id/);
    assert.equal(ask('xsetid log 30'), '+OK|');
  });

  it('may be special ids such as - for XGROUP SETID, but not for CREATE', () => {
    const ask = filled();
    assert.match(ask('xgroup create log late +'), wrongId);
    assert.equal(ask('xgroup setid log crew -'), '+OK|');
  });
});

describe('XREAD and XREADGROUP', () => {
  it('take their options in any order', () => {
    for (const options of ['count 1 group crew block', 'block 5 noack group crew bob']) {
      assert.equal(
        filled()(`xreadgroup ${options} streams log >`),
        '*1|*2|$3|log|*1|*2|$4|30-0|*2|$1|n|$2|30|',
      );
    }
  });

  it('refuse to block on a key of another type', () => {
    const ask = filled();
    ask('hset person mail none');
    assert.match(ask('xread block 5 streams person $'), /^-WRONGTYPE/);
  });
});

describe('XCLAIM', () => {
  it('drops a deleted entry, whatever its idle time', () => {
    const ask = filled();
    ask('xdel log 10');
    assert.equal(ask('xclaim log crew bob 60000 10 20'), '*0|');
    assert.match(ask('xpending log crew'), /^\*4\|:1\|\$4\|20-0\|/);
  });

  it('increments the delivery count as usual if RETRYCOUNT is negative', () => {
    const ask = filled();
    ask('xclaim log crew bob 0 10 retrycount -4');
    assert.equal(ask('xpending log crew - + 1'), '*1|*4|$4|10-0|$3|bob|:0|:2|');
  });
});

it('counters saturate at 48 bits', () => {
  const ask = filled();
  const countMax = 2 ** 48 - 1;
  ask(`xclaim log crew bob 0 10 retrycount ${countMax + 7}`);
  assert.ok(ask('xpending log crew - + 1').endsWith(`:${countMax}|`));
  ask(`xsetid log 30 entriesadded ${countMax + 7}`);
  assert.ok(ask('xinfo stream log').includes(`entries-added|:${countMax}|`));
});

it('XINFO STREAM FULL lists the pending entries, and the last delivery to each consumer', () => {
  const ask = filled();
  ask('xgroup createconsumer log crew bob');
  const full = ask('xinfo stream log full');
  assert.match(full, /pel-count\|:2\|\$7\|pending\|\*2\|\*4\|/);
  assert.match(full, /ann\|\$9\|seen-time\|:(\d+)\|\$11\|active-time\|:\1\|/);
  assert.match(full, /bob\|\$9\|seen-time\|:\d+\|\$11\|active-time\|:-1\|/);
});

it('invalid arguments get the errors of Redis', () => {
  const unknown = (word: string, name: string): string =>
    `unknown subcommand or wrong number of arguments for '${word}'. Try ${name} HELP.`;
  const groupOnly = 'option is only supported by XREADGROUP. You called XREAD instead.';
  const unbalanced = (name: string, id: string): string =>
    `Unbalanced '${name}' list of streams: for each stream key an ID${id === '$' ? ", '+'," : ''} or '${id}' must be specified.`;
  const cases: readonly (readonly [line: string, error: string])[] = [
    ['xread count 3 block', 'syntax error'],
    ['xreadgroup group crew ann count 3 block', 'syntax error'],
    ['xread count block streams log 0', 'value is not an integer or out of range'],
    ['xread block 9223372036854775800 streams log 0', 'timeout is out of range'],
    ['xread block 1 block -1 streams log 0', 'timeout is negative'],
    ['xread noack streams log 0', `The NOACK ${groupOnly}`],
    ['xread group crew ann streams log 0', `The GROUP ${groupOnly}`],
    ['xread streams log other 0', unbalanced('xread', '$')],
    ['xreadgroup group crew ann streams log other >', unbalanced('xreadgroup', '>')],
    ['xreadgroup count 3 noack streams log >', 'Missing GROUP option for XREADGROUP'],
    ['xreadgroup count 3 group crew streams streams log >', 'syntax error'],
    ['xtrim log limit 0', 'syntax error, XTRIM must be called with a trimming strategy'],
    ['xadd log limit 0 * n 1', 'syntax error, LIMIT cannot be used without the special ~ option'],
    ['xgroup Create log late 0 soon', unknown('Create', 'XGROUP')],
    ['xgroup setid log crew 0 entriesread', unknown('setid', 'XGROUP')],
    ['xgroup setid log crew 0 entriesread 1 entriesread 2', unknown('setid', 'XGROUP')],
    ['xinfo stream log all', unknown('stream', 'XINFO')],
    ['xpending log crew idle soon -', 'value is not an integer or out of range'],
    ['xclaim log crew bob 0 10 2x', "Unrecognized XCLAIM option '2x'"],
    [`xautoclaim log crew bob 0 0 count ${2n ** 59n}`, 'COUNT must be > 0'],
  ];
  const ask = filled();
  for (const [line, error] of cases) assert.equal(ask(line), `-ERR ${error}|`, line);
});

describe('a group has never read more entries than were added', () => {
  const countersOf = (ask: (line: string) => string): string[] =>
    /entries-read\|:(-?\d+)\|\$3\|lag\|:(-?\d+)/.exec(ask('xinfo groups log'))!.slice(1);

  it('after XSETID has lowered that number, as in Redis 8.10', () => {
    const ask = filled();
    ask('xtrim log maxlen 1');
    ask('xsetid log 30 entriesadded 2');
    assert.equal(countersOf(ask)[0], '2');
    ask('xsetid log 30 entriesadded 1');
    assert.equal(countersOf(ask)[0], '1');
  });

  it('after a read from a counter that was set too high', () => {
    const ask = filled();
    ask('xgroup setid log crew 10 entriesread 3');
    ask('xreadgroup group crew ann streams log >');
    assert.deepEqual(countersOf(ask), ['3', '0']);
  });
});
