/** `DURE.CHANGES`, and the change feed as a stream, on real nodes behind real dispatchers. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { commandsJsonPieces } from '../../../src/commands/changes/record-json.ts';
import { samplesOf } from '../../../src/http/metric.ts';
import { STATUS_METRICS } from '../../../src/http/status-metrics.ts';
import { changesStatusLines } from '../../../src/main/cli/changes-view.ts';
import { LARGE_BYTES } from '../../../src/node/api/large-values.ts';
import { ErrorReply, isNullReply, MapReply, type RespValue } from '../../../src/resp/value.ts';
import { type Answer, showReply } from '../../support/fake-server.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { OPERATIONS } from '../../support/scripts.ts';
import { TopologyCluster } from '../../support/topology-cluster.ts';

type Entry = readonly [id: string, fields: readonly [string, string, string, string]];
type WireRecord = readonly [id: string, time: number, commands: readonly (readonly RespValue[])[]];

/** Returns a reply with its bulk strings as text. */
function textsOf(reply: RespValue): RespValue {
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString();
  if (reply instanceof MapReply) return new MapReply(reply.pairs.map(([a, b]) => [textsOf(a), textsOf(b)]));
  return Array.isArray(reply) ? reply.map(textsOf) : reply;
}

class Fixture {
  readonly cluster: TopologyCluster;
  readonly admin: PumpedClient;

  /** @param enable the options of the feed, or null to leave it off */
  constructor(enable: string | null = '', options: PumpedOptions = {}) {
    this.cluster = new TopologyCluster({ updates: OPERATIONS, ...options });
    this.cluster.allowGaps();
    this.admin = new PumpedClient(this.cluster, 'n1');
    if (enable !== null) this.run(`dure.changes enable ${enable}`.trim());
  }

  run(...commands: readonly (string | readonly string[])[]): void {
    for (const command of commands) assert.doesNotMatch(this.admin.askAndWait(command), /^-/);
  }

  /** Returns a client of another node. */
  reader(rules?: string): PumpedClient {
    const client = new PumpedClient(this.cluster, 'n2');
    if (rules === undefined) return client;
    this.run(`acl setuser bob on >x ${rules}`);
    assert.equal(client.askAndWait('auth bob x'), '+OK|');
    return client;
  }

  replyOf(answer: Answer): RespValue {
    advanceUntil(this.cluster, () => !answer.pending);
    return textsOf(answer.reply!);
  }

  pass(ms: number): void {
    const end = this.admin.node.monotonic() + ms;
    advanceUntil(this.cluster, () => this.admin.node.monotonic() >= end);
  }

  /** Returns the entries in the reply to XRANGE or XREAD. */
  entries(client: PumpedClient, command: string | Answer): readonly Entry[] {
    const reply = this.replyOf(typeof command === 'string' ? client.send(command) : command);
    assert.ok(!(reply instanceof ErrorReply), showReply(reply));
    if (isNullReply(reply)) return [];
    const list = (reply instanceof MapReply ? reply.pairs : reply) as readonly Entry[];
    return list[0]?.[0] === '__changes__' ? (list[0][1] as unknown as Entry[]) : list;
  }

  read(client: PumpedClient, words: string): { cursor: string; records: string[] } {
    const reply = this.replyOf(client.send(`dure.changes read ${words}`));
    assert.ok(Array.isArray(reply), showReply(reply));
    const [cursor, records] = reply as [string, WireRecord[]];
    const textOf = (word: RespValue): string =>
      word instanceof Uint8Array ? Buffer.from(word).toString() : String(word);
    return {
      cursor,
      records: records.map(([, , all]) => all.map((words) => words.map(textOf).join(' ')).join('; ')),
    };
  }
}

/** Returns the keys of each entry. */
function keysOf(entries: readonly Entry[]): string[] {
  return entries.map(([, fields]) =>
    (JSON.parse(fields[3]) as { key?: string }[]).map(({ key }) => key ?? '*').join(),
  );
}

describe('DURE.CHANGES', () => {
  it('turns the feed on, keeps the options that are omitted, and turns it off', () => {
    const { admin } = new Fixture(null);
    assert.equal(admin.askAndWait('dure.changes info'), '$-1|');
    assert.match(admin.askAndWait('dure.changes read oldest'), /^-FEEDOFF /);
    assert.equal(admin.askAndWait('dure.changes enable retention 5000 prefix a prefix b'), '+OK|');
    assert.equal(admin.askAndWait('dure.changes enable maxbytes 100000'), '+OK|');
    assert.match(
      admin.askAndWait('dure.changes info'),
      /retention-ms\|:5000\|.*max-bytes\|:100000\|.*prefixes\|\*2\|\$1\|a\|\$1\|b\|/,
    );
    assert.equal(admin.askAndWait('dure.changes enable all'), '+OK|');
    assert.match(admin.askAndWait('dure.changes info'), /prefixes\|\*0\|/);
    for (const words of [
      ...['retention', 'retention x', 'retention 1', 'maxbytes -1', 'all prefix a', 'what 1'].map(
        (each) => `enable ${each}`,
      ),
      ...['x', '1-x', 'oldest count 0', 'oldest block -1', 'oldest block', 'oldest what 1'].map(
        (each) => `read ${each}`,
      ),
    ])
      assert.match(admin.askAndWait(`dure.changes ${words}`), /^-ERR /, words);
    assert.equal(admin.askAndWait('dure.changes disable'), '+OK|');
    assert.equal(admin.askAndWait('dure.changes info'), '$-1|');
  });

  it('READ continues from its cursor at another node, and refuses one that has expired', () => {
    const feed = new Fixture();
    feed.run('set a 1', 'select 3', 'incr b', 'flushdb');
    const first = feed.read(feed.admin, 'oldest count 1');
    assert.deepEqual(first.records, ['0 SET a 1']);
    assert.deepEqual(feed.read(feed.reader(), first.cursor).records, ['3 SET b 1', '3 FLUSHDB']);
    feed.run('dure.changes disable', 'dure.changes enable');
    assert.match(feed.admin.askAndWait(`dure.changes read ${first.cursor}`), /^-CURSOREXPIRED /);
  });

  it('READ blocks until a record, its timeout, or CLIENT UNBLOCK', () => {
    const feed = new Fixture();
    const reader = feed.reader();
    assert.deepEqual(feed.read(reader, 'latest block 100').records, []);
    const waiting = reader.send('dure.changes read latest block 0');
    feed.pass(500);
    assert.deepEqual([waiting.pending, reader.client.session.blocked], [true, true]);
    feed.run('set a 1');
    assert.match(showReply(feed.replyOf(waiting)), /SET\|\$1\|a\|/);
    const unblocked = reader.send('dure.changes read latest block 0');
    feed.pass(100);
    reader.client.session.unblock!(true);
    assert.match(showReply(feed.replyOf(unblocked)), /^-UNBLOCKED/);
    assert.equal(reader.client.session.blocked, false);
  });

  it('a record that exceeds the limit on replies is an error that names it', () => {
    const feed = new Fixture();
    feed.run(`set a ${'x'.repeat(2000)}`);
    Object.assign(feed.admin.client.session.link, { replyBytesMax: 1000 });
    for (const command of [
      'dure.changes read oldest',
      'xread streams __changes__ 0',
      'xrange __changes__ - +',
    ])
      assert.match(feed.admin.askAndWait(command), /^-ERR the record \d+-\d+ is larger than a reply may be/);
  });
});

describe('a restricted user', () => {
  it('sees only the commands on keys that it may read, and flushes', () => {
    const feed = new Fixture();
    // The second selector allows no read, although its pattern does.
    const bob = feed.reader('+@read %R~a* %W~w* (+set ~s*)');
    feed.run('set w 1', 'set s 1', 'mset a1 1 w 2', 'xgroup create w2 a $ mkstream', 'set a2 2', 'flushall');
    assert.deepEqual(feed.read(bob, 'oldest').records, ['0 SET a1 1', '0 SET a2 2', '0 FLUSHALL']);
    const first = feed.read(bob, 'oldest count 1');
    assert.deepEqual(
      [first.records, feed.read(bob, `${first.cursor} count 1`).records],
      [['0 SET a1 1'], ['0 SET a2 2']],
    );
    assert.deepEqual(keysOf(feed.entries(bob, 'xrange __changes__ - +')), ['a1', 'a2', '*']);
    assert.deepEqual(keysOf(feed.entries(bob, 'xread count 1 streams __changes__ 0')), ['a1']);
    for (const words of ['enable', 'disable'])
      assert.match(bob.askAndWait(`dure.changes ${words}`), /^-NOPERM/);
  });

  it('needs more than XREAD to read the values of all keys', () => {
    const feed = new Fixture();
    assert.match(
      feed.reader('+@stream ~*').askAndWait('xread streams __changes__ 0'),
      /^-NOPERM .*dure.changes\|read/,
    );
    assert.match(
      feed.reader('reset on >x +dure.changes ~*').askAndWait('xrange __changes__ - +'),
      /^-NOPERM .*xrange/,
    );
  });

  it('is subject to permissions that change while it waits', () => {
    const feed = new Fixture();
    const bob = feed.reader('+@read ~a*');
    const waiting = bob.send('xread block 0 streams __changes__ $');
    feed.pass(100);
    feed.run('acl setuser bob resetkeys ~b*', 'set a 1', 'set b 1');
    assert.deepEqual(keysOf(feed.entries(bob, waiting)), ['b']);
    const revoked = bob.send('dure.changes read latest block 0');
    feed.pass(100);
    feed.run('acl setuser bob -dure.changes');
    assert.match(showReply(feed.replyOf(revoked)), /^-NOPERM/);
  });

  it("is not told other users' prefixes", () => {
    const feed = new Fixture('prefix a prefix secret');
    feed.run('dure.policy set a:weak PA/EL', 'dure.policy set secret:weak PA/EL');
    const info = feed.reader('+@read ~a*').askAndWait('dure.changes info');
    assert.match(info, /prefixes\|\*1\|\$1\|a\|\$9\|uncovered\|\*1\|\$6\|a:weak\|$/);
    assert.match(
      feed.reader('resetkeys ~z*').askAndWait('dure.changes info'),
      /prefixes\|\*0\|\$9\|uncovered\|\*1\|\$0\|\|$/,
    );
  });
});

describe('readers of one record', () => {
  /** Blocks the readers, and then writes. */
  function repliesOf(feed: Fixture, readers: readonly PumpedClient[], write: readonly string[]): RespValue[] {
    const answers = readers.map((reader) => reader.send('xread block 0 streams __changes__ $'));
    feed.pass(100);
    feed.run(write);
    return answers.map((answer) => feed.replyOf(answer));
  }

  for (const bytes of [100, 100_000, 2 * LARGE_BYTES])
    it(`share one encoding of its ${bytes} bytes, also with a user from whom it hides nothing`, (t) => {
      const feed = new Fixture('', { limits: { stepsPerSlice: 1 } });
      const readers = [feed.reader(), feed.reader(), feed.reader('+@read ~a*')];
      const encode = t.mock.method(Uint8Array.prototype, 'toBase64');
      const replies = repliesOf(feed, readers, ['set', 'a', '\x01'.repeat(bytes)]);
      assert.equal(
        encode.mock.calls.reduce((sum, call) => sum + (call.this as Uint8Array).length, 0),
        bytes,
      );
      assert.ok(Array.isArray(replies[0]));
      assert.deepEqual(replies.slice(1), [replies[0], replies[0]]);
    });

  it('build their own copies of a large one in turn', (t) => {
    const feed = new Fixture('', { limits: { stepsPerSlice: 1 } });
    feed.run('acl setuser ann on >x +@read ~b*');
    const [bob, ann] = [feed.reader('+@read ~a*'), feed.reader()];
    ann.askAndWait('auth ann x');
    const encode = t.mock.method(Uint8Array.prototype, 'toBase64');
    repliesOf(feed, [bob, ann], ['mset', 'a', '\x01'.repeat(LARGE_BYTES), 'b', '\x02'.repeat(LARGE_BYTES)]);
    assert.match(encode.mock.calls.map((call) => (call.this as Uint8Array)[0]).join(''), /^(1+2+|2+1+)$/);
  });

  it('get no large page while the client buffers are full', () => {
    const feed = new Fixture();
    for (const [bytes, isRefused] of [
      [LARGE_BYTES / 2, false],
      [LARGE_BYTES, true],
    ] as const) {
      const reader = feed.reader();
      const answer = reader.send('xread block 0 streams __changes__ $');
      feed.pass(100);
      Object.assign(reader.client.session.link, { overfull: true });
      feed.run(['set', 'a', 'x'.repeat(bytes)]);
      assert.equal(showReply(feed.replyOf(answer)).startsWith('-TRYAGAIN'), isRefused);
    }
  });
});

describe('the JSON of a long argument', () => {
  const piecesOf = (value: Uint8Array): string[] => [
    ...commandsJsonPieces([{ database: 0, name: 'SET', args: [Buffer.from('k'), value] }]),
  ];

  it('comes in short pieces, which divide no character', () => {
    for (const shift of [0, 1, 2, 3]) {
      const text = 'x'.repeat(shift) + '😀'.repeat(50_000);
      const pieces = piecesOf(Buffer.from(text));
      assert.equal(JSON.parse(pieces.join(''))[0].args[1], text);
      assert.ok(pieces.every(({ length }) => length <= 64 * 1024));
    }
  });

  it('is base64 if only its last byte is not text', () => {
    for (const length of [48 * 1024, 48 * 1024 + 1, 200_000]) {
      const value = Buffer.alloc(length, 'x').fill(0xff, length - 1);
      assert.deepEqual(JSON.parse(piecesOf(value).join(''))[0].args[1], { base64: value.toString('base64') });
    }
  });
});

describe('the stream __changes__', () => {
  it('has the time and the commands of each record, with binary arguments as base64', () => {
    const feed = new Fixture();
    const bytes = [Buffer.from([0xff, 0]), Buffer.from([0, 1])];
    feed.replyOf(
      feed.admin.client.send(['mset', 'é"', '\ufeff1\n', ...bytes].map((each) => Buffer.from(each))),
    );
    const [[id, [, time, name, commands]]] = feed.entries(feed.reader(), 'xread streams __changes__ 0') as [
      Entry,
    ];
    assert.deepEqual([name, time], ['commands', id.split('-')[0]]);
    assert.deepEqual(JSON.parse(commands), [
      { db: 0, name: 'SET', key: 'é"', args: ['é"', '\ufeff1\n'] },
      { db: 0, name: 'SET', key: { base64: '/wA=' }, args: [{ base64: '/wA=' }, { base64: 'AAE=' }] },
    ]);
  });

  it('XRANGE takes ids, exclusive ids, times and a count, in any database and protocol', () => {
    const feed = new Fixture();
    for (const key of 'abcd') {
      feed.pass(10);
      feed.run(`set ${key} 1`);
    }
    const reader = feed.reader();
    reader.askAndWait('select 2', 'hello 3');
    const range = (words: string): string =>
      keysOf(feed.entries(reader, `xrange __changes__ ${words}`)).join('');
    const [, b, c] = feed.entries(reader, 'xrange __changes__ - +').map(([id]) => id) as [
      string,
      string,
      string,
    ];
    const timeOf = (id: string): string => id.split('-')[0]!;
    assert.deepEqual(
      [
        `${b} ${c}`,
        `(${b} +`,
        `- (${c}`,
        `${timeOf(b)} ${timeOf(c)}`,
        '0 + count 3',
        `${c} ${b}`,
        '9999999999999 +',
        '- + count 0',
      ].map(range),
      ['bc', 'cd', 'ab', 'bc', 'abc', '', '', ''],
    );
    assert.deepEqual(keysOf(feed.entries(reader, `xread count 1 streams __changes__ ${b}`)), ['c']);
    feed.run('dure.changes disable', 'dure.changes enable');
    for (const command of [`xrange __changes__ ${timeOf(c)} +`, `xread streams __changes__ ${b}`])
      assert.match(reader.askAndWait(command), /^-CURSOREXPIRED /);
  });

  it('XRANGE returns a range of several pages whole, or fails', () => {
    const feed = new Fixture();
    for (let n = 0; n < 150; n++) feed.run(`set k${n} ${'"'.repeat(60_000)}`);
    assert.equal(feed.entries(feed.admin, 'xrange __changes__ - + count 100').length, 100);
    assert.match(feed.admin.askAndWait('xrange __changes__ - +'), /^-ERR .* with a smaller COUNT/);
  });

  it('shows the writes that precede it in a pipeline, also with several groups', () => {
    const feed = new Fixture('', { nodes: 5 });
    const keys = Array.from({ length: 40 }, (_, n) => `k${n}`);
    feed.admin.client.session.hasMoreInput = true;
    for (const key of keys) feed.admin.send(`incr ${key}`);
    const range = feed.admin.send('xrange __changes__ - +');
    feed.admin.client.session.inputEnded();
    assert.deepEqual(keysOf(feed.entries(feed.admin, range)).join().split(',').sort(), keys.toSorted());
  });

  it("keeps an idle reader's id from expiring with an entry that has no commands", () => {
    const feed = new Fixture('retention 2000');
    const bob = feed.reader('+@read ~a*');
    feed.run('set a 1');
    const [first] = feed.entries(bob, 'xread streams __changes__ 0')[0]!;
    let id = first;
    for (let round = 0; round < 30; round++) {
      feed.run('set other 1');
      const entries = feed.entries(bob, `xread block ${round % 2 === 0 ? 0 : 200} streams __changes__ ${id}`);
      assert.deepEqual(keysOf(entries).join(), '');
      id = entries[0]?.[0] ?? id;
    }
    assert.match(bob.askAndWait(`xread streams __changes__ ${first}`), /^-CURSOREXPIRED /);
    feed.run('set a 2');
    assert.deepEqual(keysOf(feed.entries(bob, `xread streams __changes__ ${id}`)), ['a']);
  });

  it('does not expire the id of a reader while nothing is written', () => {
    const feed = new Fixture('retention 1000');
    feed.run('set a 1', 'set b 1');
    let id = '0';
    for (let round = 0; round < 20; round++)
      id = feed.entries(feed.admin, `xread block 200 streams __changes__ ${id}`).at(-1)?.[0] ?? id;
    assert.deepEqual(feed.entries(feed.admin, 'xrange __changes__ - +'), []);
    feed.run('set c 1');
    assert.deepEqual(keysOf(feed.entries(feed.admin, `xread streams __changes__ ${id}`)), ['c']);
  });

  it('refuses what cannot work, and says why', () => {
    const { admin } = new Fixture();
    for (const [commands, reason] of [
      [['xread streams __changes__ other 0 0'], /an XREAD of its own/],
      [['xread block 10 streams other __changes__ $ $'], /an XREAD of its own/],
      [['xread streams __changes__ +'], /the id of an entry/],
      [['multi', 'xrange __changes__ - +', 'exec'], /transaction or script/],
      [
        [['eval', "return redis.call('xread', 'streams', KEYS[1], 0)", '1', '__changes__']],
        /transaction or script/,
      ],
      [['xgroup create __changes__ g $ mkstream'], /no consumer groups/],
      [['xreadgroup group g c streams __changes__ >'], /no consumer groups/],
      [['xadd __changes__ * a 1'], /only XREAD and XRANGE/],
      [['xlen __changes__'], /only XREAD and XRANGE/],
      [['xrevrange __changes__ + -'], /only XREAD and XRANGE/],
    ] as const)
      assert.match(admin.askAndWait(...commands), reason, String(commands));
  });

  it('is a stored key while the feed is off, and an error if there is none', () => {
    const feed = new Fixture(null);
    const { admin } = feed;
    const reads = [
      'xrange __changes__ - +',
      'xread streams __changes__ 0',
      'xread block 0 streams __changes__ 0',
    ];
    for (const command of reads) assert.match(admin.askAndWait(command), /^-FEEDOFF /);
    feed.run('xadd __changes__ 1-1 own value', 'dure.changes enable');
    assert.equal(admin.askAndWait(reads[0]!), '*0|');
    const waiting = feed.reader().send('xread block 0 streams __changes__ $');
    feed.pass(100);
    feed.run('dure.changes disable');
    assert.match(showReply(feed.replyOf(waiting)), /^-FEEDOFF /);
    for (const command of reads) assert.match(admin.askAndWait(command), /1-1\|\*2\|\$3\|own\|/);
    assert.match(feed.reader('+@read ~a*').askAndWait(reads[0]!), /^-NOPERM /);
  });
});

describe('the status of the feed', () => {
  const metricOf = ({ admin }: Fixture, name: string): number | undefined => {
    const [, , read] = STATUS_METRICS.find(([each]) => each === `dure_changes_${name}`)!;
    return samplesOf(read(admin.node.status()))[0]?.[1];
  };
  const linesOf = ({ admin }: Fixture): string => changesStatusLines(admin.node.status().changes!).join('\n');

  it('reports a late archive before its records are dropped', () => {
    const feed = new Fixture(null);
    assert.equal(metricOf(feed, 'bytes'), undefined);
    feed.run('dure.changes enable retention 8000');
    assert.deepEqual([metricOf(feed, 'archive_age_seconds'), metricOf(feed, 'archive_late')], [undefined, 0]);
    const now = feed.admin.node.wall();
    feed.run(`dure.backup record ${now} /b one`, `dure.backup archived ${now}`);
    feed.pass(5000);
    assert.equal(metricOf(feed, 'archive_late'), 0);
    feed.pass(1500);
    assert.equal(metricOf(feed, 'archive_late'), 1);
    assert.ok(metricOf(feed, 'archive_age_seconds')! < 8);
    assert.match(linesOf(feed), /archived \d\.\ds ago\n.*run "dure backup" more often/);
    assert.equal(feed.admin.node.status().verdict, 'well');
  });

  it('reports that the size limit cuts the retention short', () => {
    const feed = new Fixture('maxbytes 65536');
    assert.equal(metricOf(feed, 'cut_short'), 0);
    for (let n = 0; n < 30; n++) {
      feed.run(`set k ${String(n).repeat(5000)}`);
      feed.pass(200);
    }
    assert.equal(metricOf(feed, 'cut_short'), 1);
    assert.match(linesOf(feed), /--max-size/);
  });
});
