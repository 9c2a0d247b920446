/**
 * A model of one strict slot (docs/internals/consensus.md): a few nodes that may all believe to lead it, messages that are late, lost and
 * doubled, crashes, clocks hours off, lost disks, a change of owners, a flush, keys that expire, and an origin that retries. A random
 * history is judged for linearizability.
 *
 * It is the rules without the product around them, small enough for thousands of runs a second. A rule can be broken by name
 * (`mutant`), and some run must notice.
 *
 * Keys 0 and 1 lie in the slot. A value is a text, '' is "no such key"; an increment appends the letter of its request, so that
 * increments can be told apart. A value that expires ends in `@` and the time.
 */

import { assert } from '../../src/base/assert.ts';
import { type Attempt, Origin } from './model-origin.ts';

export interface ModelOptions {
  readonly nodes?: 3 | 5;
  /** The owners go from 0, 1, 2 to 1, 2, 3 meanwhile. */
  readonly isChanging?: boolean;
  /** A ballot continues into an epoch with the same read replicas, as between sites. */
  readonly keepsBallots?: boolean;
  /** Some node flushes meanwhile. Not while owners change. */
  readonly isFlushing?: boolean;
  /** Half of what SET and compare-and-set write expires, by clocks that differ by about as long as it lasts. */
  readonly isExpiring?: boolean;
  /** Writes come from an origin that retries them at any node. Not with keys that expire. */
  readonly isRetrying?: boolean;
  /** A record goes to just a majority. The other replicas get its rows with the commit. Not while owners change. */
  readonly hasLearners?: boolean;
  readonly hasOneClock?: boolean;
  /** Asks for more than is promised. */
  readonly wish?: 'unknown-flush-atomic' | 'expired-for-good';
  readonly mutant?: string;
}

interface Row {
  readonly s: number;
  readonly v: string;
}

type Rows = Record<number, Row>;

/** The reply of each request that wrote; undefined if it was not kept. */
type Receipts = ReadonlyMap<Request, string | undefined>;

interface Redo {
  readonly r: number;
  readonly n: number;
  readonly rows: Rows;
  readonly receipts: Receipts;
  readonly page: number;
  /** The flush that its leader knew of. */
  readonly floor: number;
  cleared: boolean;
}

interface Message {
  readonly t: string;
  readonly r?: number;
  readonly n?: number;
  readonly q?: number;
  readonly key?: number;
  readonly promised?: number;
  readonly row?: Row;
  readonly rows?: readonly [Row, Row];
  readonly record?: Redo | undefined;
  /** Stamps of the rows that the round ran on: an owner that holds others takes nothing. */
  readonly guards?: readonly number[] | undefined;
  readonly decided?: readonly [number, number] | undefined;
  /** A stamp: of a flush, the last that a node knows; or the highest that a node saw. */
  readonly s?: number;
}

interface Request {
  readonly id: string;
  readonly kind: string;
  readonly key: number;
  expect: string;
  state: 'new' | 'ok' | 'fail' | 'unknown';
  begin: number;
  end: number;
  told: number;
  out: string;
  /** Answered by rows alone: it does not decide what was left open. */
  isFast: boolean;
  /** How long what it writes lasts; 0 for ever. */
  ttl: number;
  /** The clock of the node that looked at its keys, when it did. */
  wall: number;
  /** Of what it wrote; 0 if nothing. */
  stamp: number;
}

/** A flush asks for clocks first, and then sends its stamp. */
interface Flush {
  readonly x: number;
  readonly request: Request;
  phase: 'clocks' | 'stamp' | 'over';
  heard: number;
  /** Nodes that lost their disk meanwhile, and with it what they voted for. */
  reborn: number;
}

/** What a node does as coordinator: forgotten by a crash. */
interface Lane {
  request: Request;
  /** Set if the request came from the origin. */
  attempt: Attempt<Request> | undefined;
  /** The node's fence counter when it won its ballot. */
  fence: number;
  /** Those of its last record, and those that the record started from. */
  receipts: Receipts;
  receiptsBefore: Receipts;
  phase: 'idle' | 'look' | 'ask' | 'read' | 'confirm' | 'write';
  tries: number;
  isSlow: boolean;
  /** Its ballot; 0 while it leads nothing. */
  r: number;
  n: number;
  page: number;
  q: number;
  heard: number;
  refused: number;
  seen: Row;
  best: Redo | undefined;
  base: [Row, Row];
  /** Keys of which its own rows, and what is pending, are the newest: nobody else decides while it leads. */
  known: Set<number>;
  pending: Rows;
  /** What was pending before its last record. */
  carried: Rows;
  /** The number of the record that each pending row was written in. */
  writtenIn: Record<number, number>;
  isOpen: boolean;
  /** Of its record, until an owner met them. */
  guards: readonly number[] | undefined;
  /** The followers that were not asked to accept its record. */
  learners: readonly number[];
  /** The flush that what is pending, and its next record, go by. */
  floor: number;
  /** Its record takes the place of one from before a flush: the request is carried out when that is decided. */
  isReplacing: boolean;
  /** The flush that its GET told the others of. */
  handed: number;
  top: number;
  out: string;
  record: Redo | undefined;
  decided: readonly [number, number] | undefined;
  applied: { id: readonly [number, number]; by: number; page: number } | undefined;
}

interface ModelNode {
  isUp: boolean;
  isLost: boolean;
  readonly clock: number;
  // Durable.
  promised: number;
  rows: [Row, Row];
  record: Redo | undefined;
  page: number;
  /** The stamp of the flush. In place of the rows that are dead by it lie tombstones with that stamp. */
  floor: number;
  /** The highest stamp that it saw. */
  highest: number;
  /** The highest stamp in a record that it voted for. */
  voted: number;
  /** Counts the ballots that it has won. The product draws a new range at each start instead. */
  fence: number;
  // Forgotten by a crash.
  /** Votes that wait for the stamp of a flush which asked for its clock; undefined while none did. */
  waiting: (() => void)[] | undefined;
  isApplied: boolean;
  lane: Lane | undefined;
}

const none: Row = { s: 0, v: '' };
/** No node has this number: by it the stamp of a flush is known. */
const flusher = 7;
/** Clocks go on by so much when a request begins or ends. */
const tick = 64;
const kinds = 'get get set del incr incr cas both both both move mix mix'.split(' ');

const countOf = (bits: number): number => (bits === 0 ? 0 : 1 + countOf(bits & (bits - 1)));
const newest = (a: Row | undefined, b: Row): Row => (a === undefined || b.s > a.s ? b : a);
const idOf = (record: Redo | undefined): readonly [number, number] =>
  record ? [record.r, record.n] : [0, 0];
const compare = (a: readonly [number, number], b: readonly [number, number]): number =>
  a[0] - b[0] || a[1] - b[1];
/** The next number above `least` that belongs to node `x`: for stamps and for ballots. */
const above = (least: number, x: number): number => (Math.floor(least / 8) + 1) * 8 + x;

/** What is seen of a value by a clock, and its `@` and time if it has them. */
function shown(value: string, wall: number): readonly [text: string, expiry: string] {
  const at = value.indexOf('@');
  if (at < 0) return [value, ''];
  return wall < Number(value.slice(at + 1)) ? [value.slice(0, at), value.slice(at)] : ['', ''];
}

function execute(
  request: Request,
  held: (key: number) => string,
): { out: string; writes: Record<number, string> } {
  const { kind, key, id, expect, ttl, wall } = request;
  const get = (key: number): string => shown(held(key), wall)[0];
  const fresh = ttl === 0 ? id : `${id}@${wall + ttl}`;
  const appended = get(key) + id;
  switch (kind) {
    case 'get':
      return { out: get(key), writes: {} };
    case 'both':
      return { out: `${get(0)}|${get(1)}`, writes: {} };
    case 'set':
      return { out: 'ok', writes: { [key]: fresh } };
    case 'del':
      return { out: 'ok', writes: { [key]: '' } };
    case 'incr':
      return { out: appended, writes: { [key]: appended + shown(held(key), wall)[1] } };
    case 'flush':
      return { out: 'ok', writes: { 0: '', 1: '' } };
    case 'cas':
      return get(key) === expect ? { out: 'yes', writes: { [key]: fresh } } : { out: 'no', writes: {} };
    case 'mix': {
      const value = get(1 - key) + id;
      return { out: value, writes: { [key]: value } };
    }
    default: {
      const [a, b] = [get(0) + id, get(1) + id];
      return { out: `${a}|${b}`, writes: { 0: a, 1: b } };
    }
  }
}

/** Whether some order of all that was answered, and of any of what is unknown, explains every answer. */
function isLinearizable(requests: readonly Request[]): boolean {
  const list = requests.filter(({ state }) => state === 'ok' || state === 'unknown');
  const must = list.reduce((bits, { state }, at) => (state === 'ok' ? bits | (1 << at) : bits), 0);
  const seen = new Set<string>();
  const go = (done: number, a: string, b: string): boolean => {
    if ((done & must) === must) return true;
    const place = `${done},${a},${b}`;
    if (seen.has(place)) return false;
    seen.add(place);
    const left = list.filter((_, at) => !(done & (1 << at)));
    const end = Math.min(...left.filter(({ state }) => state === 'ok').map((request) => request.end));
    return list.some((request, at) => {
      if (done & (1 << at) || request.begin > end) return false;
      // Stricter than linearizable: what was told to be unknown is settled by the next answer, so a read tells.
      const isLate = list.some((one, j) => done & (1 << j) && one.begin > request.told && !one.isFast);
      if (request.state === 'unknown' && isLate) return false;
      const { out, writes } = execute(request, (key) => (key === 0 ? a : b));
      return (
        (request.state !== 'ok' || out === request.out) &&
        go(done | (1 << at), writes[0] ?? a, writes[1] ?? b)
      );
    });
  };
  return go(0, '', '');
}

/** The write that made the value which a GET showed. */
const writerOf = ({ out }: Request, requests: readonly Request[]): Request | undefined =>
  requests.find(({ id }) => id === out.at(-1));

/** Whether a GET found nothing, and a later one a value from before. */
function hasComeBack(requests: readonly Request[]): boolean {
  const gets = requests.filter(({ kind, state }) => kind === 'get' && state === 'ok');
  return gets.some((later) => {
    const writer = writerOf(later, requests);
    return gets.some(
      ({ key, out, begin, end }) =>
        key === later.key && out === '' && end < later.begin && writer !== undefined && writer.end < begin,
    );
  });
}

function isAsPromised({ requests, flush }: World, { wish }: ModelOptions): boolean {
  if (wish === 'expired-for-good') return !hasComeBack(requests);
  if (flush === undefined || flush.request.state === 'fail') return isLinearizable(requests);
  const { request } = flush;
  if (request.state !== 'ok' && wish !== 'unknown-flush-atomic') return true;
  return isLinearizable([...requests, request]);
}

class World {
  readonly nodes: ModelNode[];
  readonly pipes: Message[][];
  readonly requests: Request[] = [];
  readonly origin: Origin<Request>;
  flush: Flush | undefined = undefined;
  readonly #count: number;
  /** Clocks go on only where something depends on it. */
  readonly #tick: number;
  readonly #isChanging: boolean;
  readonly #hasLearners: boolean;
  readonly #keepsBallots: boolean;
  readonly #mutant: string | undefined;
  #now = 0;
  #questions = 0;

  constructor(options: ModelOptions, clocks: (x: number) => number) {
    const { nodes = 3, isChanging = false, isFlushing, isExpiring, mutant } = options;
    assert(!isChanging || !isFlushing, 'a flush counts by one list of owners');
    this.#tick = isFlushing || isExpiring ? tick : 0;
    this.#isChanging = isChanging;
    this.#count = isChanging ? 4 : nodes;
    this.#hasLearners = options.hasLearners ?? false;
    this.#keepsBallots = options.keepsBallots ?? false;
    this.#mutant = mutant;
    this.origin = new Origin(this.#count);
    this.pipes = Array.from({ length: this.#count ** 2 }, () => []);
    this.nodes = Array.from({ length: this.#count }, (_, x) => ({
      isUp: true,
      isLost: false,
      clock: clocks(x),
      promised: 0,
      rows: [none, none],
      record: undefined,
      page: 0,
      floor: 0,
      highest: 0,
      voted: 0,
      fence: 0,
      waiting: undefined,
      isApplied: false,
      lane: undefined,
    }));
  }

  #has(mutant: string): boolean {
    return this.#mutant === mutant;
  }

  #wall(node: ModelNode): number {
    return node.clock + this.#now * this.#tick;
  }

  // Whose word counts, on each page of a change of owners: steady, copy, switch, steady.

  #listsOf(what: 'ask' | 'write', page: number): number[] {
    if (!this.#isChanging) return [2 ** this.#count - 1];
    const [old, next] = [0b0111, 0b1110];
    if (what === 'ask') return [page < 2 ? old : next];
    if (page === 0 || page === 3) return [page === 0 ? old : next];
    return this.#has('joint-write-one-list') ? [old] : [old, next];
  }

  #isEnough(bits: number, what: 'ask' | 'write', page: number): boolean {
    const short = this.#has(`${what}-one-short`) ? 1 : 0;
    return this.#listsOf(what, page).every(
      (list) => countOf(bits & list) >= Math.floor(countOf(list) / 2) + 1 - short,
    );
  }

  isOwner(x: number): boolean {
    return this.#listsOf('write', this.nodes[x]!.page).some((list) => (list & (1 << x)) !== 0);
  }

  #send(from: number, to: number, message: Message): void {
    this.pipes[from * this.#count + to]!.push(message);
  }

  #sendAll(from: number, message: Message, except: readonly number[] = []): void {
    for (let to = 0; to < this.#count; to++)
      if (to !== from && !except.includes(to)) this.#send(from, to, message);
  }

  isBusy(x: number): boolean {
    const { lane } = this.nodes[x]!;
    return lane !== undefined && lane.phase !== 'idle';
  }

  #finish(lane: Lane, state: 'ok' | 'fail' | 'unknown', out = ''): void {
    const { request, attempt } = lane;
    lane.phase = 'idle';
    if (attempt !== undefined && !this.origin.hear(attempt, state, this.nodes[attempt.to]!.fence)) return;
    const end = state === 'ok' ? this.#now : Number.POSITIVE_INFINITY;
    Object.assign(request, { state, out, end, told: this.#now++ });
  }

  // A replica.

  merge(node: ModelNode, key: number, row: Row): void {
    this.#learnFlush(node, row.s);
    node.highest = Math.max(node.highest, row.s);
    if (row.s > node.rows[key]!.s) node.rows[key] = row;
  }

  /** If the stamp is that of a flush. */
  #learnFlush(node: ModelNode, s: number): void {
    if (s % 8 !== flusher || s <= node.floor) return;
    node.floor = s;
    node.lane?.known.clear();
    for (const key of [0, 1]) this.merge(node, key, { s, v: '' });
  }

  /** What it answers a GET with. An expired row is a row like any other: whoever asked looks at the time. */
  #told(node: ModelNode, key: number): Row {
    const row = node.rows[key]!;
    if (row.v === '' || shown(row.v, this.#wall(node))[0] !== '') return row;
    if (this.#has('expired-row-missing')) return none;
    return this.#has('expired-by-replica') ? { s: row.s, v: '' } : row;
  }

  #isOpen(node: ModelNode, key: number): boolean {
    const { record, isApplied } = node;
    return (
      !this.#has('open-ignored') &&
      record !== undefined &&
      !isApplied &&
      !record.cleared &&
      key in record.rows
    );
  }

  #apply(node: ModelNode): void {
    if (node.isApplied || node.record === undefined || node.record.cleared) return;
    for (const [key, row] of Object.entries(node.record.rows)) this.merge(node, Number(key), row);
    node.isApplied = true;
  }

  #take(
    node: ModelNode,
    record: Redo,
    decided: readonly [number, number] | undefined,
  ): 'no' | 'late' | 'stored' {
    if (record.r < node.promised && !this.#has('write-below-promise')) return 'no';
    node.promised = Math.max(node.promised, record.r);
    const order = compare(idOf(node.record), idOf(record));
    if (order !== 0) {
      if (order > 0) return 'late';
      if (decided !== undefined && compare(idOf(node.record), decided) === 0) this.#apply(node);
      node.record = { ...record, cleared: false };
      this.#observe(node, record);
      node.isApplied = false;
      if (this.#has('applied-at-once')) this.#apply(node);
    }
    return 'stored';
  }

  #observe(node: ModelNode, { rows }: Redo): void {
    for (const { s } of Object.values(rows)) node.highest = Math.max(node.highest, s);
  }

  // A flush.

  beginFlush(x: number, request: Request): void {
    Object.assign(request, { begin: this.#now++, state: 'unknown', isFast: true });
    this.flush = { x, request, phase: 'clocks', heard: 0, reborn: 0 };
    this.nodes[x]!.waiting ??= [];
    this.#sendAll(x, { t: 'clock' });
    this.#flushHeard(this.flush, x);
  }

  get isFlushing(): boolean {
    return this.flush !== undefined && this.flush.phase !== 'over';
  }

  #flushHeard(flush: Flush, by: number): void {
    const { x, request, phase } = flush;
    const node = this.nodes[x]!;
    if (phase === 'clocks' || (flush.reborn & (1 << by)) === 0) flush.heard |= 1 << by;
    if (!this.#isEnough(flush.heard, 'write', node.page) && !this.#has(`flush-${phase}-of-one`)) return;
    if (phase === 'clocks') {
      request.stamp = above(Math.max(this.#wall(node), node.highest), flusher);
      Object.assign(flush, { phase: 'stamp', heard: 0 });
      this.#learnFlush(node, request.stamp);
      this.#sendAll(x, { t: 'flush', s: request.stamp });
      if (this.#isInTime(node, request.stamp)) this.#flushHeard(flush, x);
    } else {
      flush.phase = 'over';
      Object.assign(request, { state: 'ok', out: 'ok', end: this.#now++ });
    }
  }

  /** `y` gets a message of a flush. False for any other. */
  #serveFlush(x: number, y: number, { t, s = 0 }: Message): boolean {
    const { flush } = this;
    const node = this.nodes[y]!;
    if (t === 'clock') {
      node.waiting ??= [];
      this.#send(y, x, { t: 'clocks', s: Math.max(this.#wall(node), node.highest) });
    } else if (t === 'flush') {
      this.#learnFlush(node, s);
      if (this.#isInTime(node, s)) this.#send(y, x, { t: 'stamp' });
    } else if (t !== 'clocks' && t !== 'stamp') return false;
    else if (flush?.phase === t) {
      node.highest = Math.max(node.highest, s);
      this.#flushHeard(flush, x);
    }
    return true;
  }

  /** A node has the stamp of the flush: whether that kills all it voted for. */
  #isInTime(node: ModelNode, s: number): boolean {
    const isInTime = node.voted < s || this.#has('overtaken-flush-counted');
    this.stopWaiting(node);
    return isInTime;
  }

  stopWaiting(node: ModelNode): void {
    const { waiting = [] } = node;
    node.waiting = undefined;
    for (const vote of waiting) vote();
  }

  /** For a record that was taken. @param cameFirst it came before the flush: then it may be dead as a whole */
  #vote(
    node: ModelNode,
    record: Redo,
    done: (t: 'stored' | 'dead') => void,
    cameFirst = node.floor <= record.floor,
  ): void {
    const isDead = cameFirst && Object.values(record.rows).every(({ s }) => s <= node.floor);
    if (node.waiting !== undefined) node.waiting.push(() => this.#vote(node, record, done, cameFirst));
    else if (node.floor > record.floor && !isDead && !this.#has('record-before-flush')) done('dead');
    else {
      node.voted = Math.max(node.voted, ...Object.values(record.rows).map(({ s }) => s));
      done('stored');
    }
  }

  /** What was found and is older than the flush is dead by it, or was made of dead values. */
  #goByFlush({ floor }: ModelNode, lane: Lane): void {
    if (floor <= lane.floor) return;
    lane.floor = floor;
    if (!this.#has('flush-shown-unspread')) lane.isOpen = true;
    if (lane.decided !== undefined || this.#has('found-outlives-flush')) return;
    if (Object.keys(lane.pending).length > 0 && !this.#has('flushed-reply-kept'))
      lane.receipts = new Map([...lane.receipts.keys()].map((request) => [request, undefined]));
    lane.pending = {};
  }

  giveUpFlush(): void {
    if (this.flush?.phase === 'clocks') this.flush.request.state = 'fail';
    if (this.flush !== undefined) this.flush.phase = 'over';
  }

  // A coordinator.

  /** The origin sends the first attempt of a request. */
  submit(x: number, request: Request): void {
    Object.assign(request, { begin: this.#now++, state: 'unknown' });
    this.origin.send(request, x, false);
  }

  /** The node reads its oldest attempt, if it can. */
  readAttempt(x: number): void {
    if (!this.nodes[x]!.isUp || this.isBusy(x) || !this.isOwner(x)) return;
    const attempt = this.origin.unread[x]!.shift();
    if (attempt !== undefined) this.begin(x, attempt.request, attempt);
  }

  begin(x: number, request: Request, attempt?: Attempt<Request>): void {
    const node = this.nodes[x]!;
    if (attempt === undefined) Object.assign(request, { begin: this.#now++, state: 'unknown' });
    const idle = {
      phase: 'idle',
      r: 0,
      n: 0,
      page: 0,
      q: 0,
      heard: 0,
      refused: 0,
      seen: none,
      best: undefined,
    } as const;
    const rest = {
      base: [none, none],
      pending: {},
      carried: {},
      isOpen: false,
      floor: 0,
      top: 0,
      out: '',
      record: undefined,
    } as const;
    node.lane ??= {
      ...idle,
      ...rest,
      base: [none, none],
      known: new Set(),
      receipts: new Map(),
      writtenIn: {},
      decided: undefined,
      applied: undefined,
    } as unknown as Lane;
    Object.assign(node.lane, {
      request,
      attempt,
      tries: 0,
      isSlow: request.kind !== 'get',
      isReplacing: false,
    });
    this.#go(x);
  }

  #go(x: number): void {
    const { lane, promised, page } = this.nodes[x]!;
    assert(lane !== undefined, 'a coordinator has a lane');
    this.#goByFlush(this.nodes[x]!, lane);
    if (!lane.isSlow) this.#look(x, lane);
    else if (lane.r === 0 || lane.r !== promised || lane.page !== page) this.#ask(x, lane, promised);
    else if (lane.known.size < 2) this.#readOrGuard(x, lane);
    else {
      lane.base = [...this.nodes[x]!.rows];
      this.#run(x, lane, false);
    }
  }

  /** A GET at any owner: the rows of a majority, of whom nobody has an open record with the key. */
  #look(x: number, lane: Lane): void {
    const node = this.nodes[x]!;
    const { key } = lane.request;
    const isOpen = this.#isOpen(node, key);
    const heard = isOpen ? 0 : 1 << x;
    Object.assign(lane, { phase: 'look', heard, refused: isOpen ? 1 << x : 0, q: ++this.#questions });
    Object.assign(lane, {
      seen: isOpen ? none : this.#told(node, key),
      page: lane.r === 0 ? node.page : lane.page,
    });
    lane.handed = node.floor;
    this.#sendAll(x, { t: 'look', key, q: lane.q, s: node.floor });
    this.#looked(x, lane);
  }

  #looked(x: number, lane: Lane): void {
    const { page, floor } = this.nodes[x]!;
    const all = 2 ** this.#count - 1;
    // A flush is shown only when a majority knows of it.
    if (floor > lane.handed) this.#look(x, lane);
    else if (this.#isEnough(lane.heard, 'ask', page)) {
      lane.request.isFast = true;
      lane.request.wall = this.#wall(this.nodes[x]!);
      this.#finish(lane, 'ok', shown(lane.seen.v, lane.request.wall)[0]);
    } else if (!this.#isEnough(all & ~lane.refused, 'ask', page)) {
      lane.isSlow = true;
      this.#go(x);
    }
  }

  #ask(x: number, lane: Lane, least: number): void {
    const node = this.nodes[x]!;
    const r = above(Math.max(least, node.promised), x);
    node.promised = r;
    Object.assign(lane, {
      phase: 'ask',
      r,
      n: 0,
      page: node.page,
      heard: 0,
      best: node.record,
      tries: lane.tries + 1,
    });
    Object.assign(lane, {
      pending: {},
      writtenIn: {},
      isOpen: true,
      top: 0,
      decided: undefined,
      applied: undefined,
    });
    if (!this.#has('memory-kept')) lane.known = new Set();
    this.#sendAll(x, { t: 'ask', r });
    this.#promised(x, lane, x);
  }

  #promised(x: number, lane: Lane, by: number): void {
    lane.heard |= 1 << by;
    if (!this.#isEnough(lane.heard, 'ask', lane.page)) return;
    const { best } = lane;
    if (best !== undefined && !best.cleared && !this.#has('carry-forgotten')) lane.pending = { ...best.rows };
    lane.receipts = (this.#has('receipts-not-recovered') ? undefined : best?.receipts) ?? new Map();
    lane.fence = ++this.nodes[x]!.fence;
    lane.floor = best?.floor ?? 0;
    this.#learnFlush(this.nodes[x]!, lane.floor);
    this.#goByFlush(this.nodes[x]!, lane);
    if (this.#has('term-unfounded') && Object.keys(lane.pending).length === 0) lane.isOpen = false;
    this.#readOrGuard(x, lane);
  }

  /** Of three owners the leader and any other are a majority: a write may ask by the guards of its record. Half of the tries do. */
  #readOrGuard(x: number, lane: Lane): void {
    const isWrite = !['get', 'both', 'cas'].includes(lane.request.kind);
    if (this.#count !== 3 || !isWrite || ++this.#questions % 2 === 0) {
      this.#read(x, lane);
      return;
    }
    lane.base = [...this.nodes[x]!.rows];
    this.#run(
      x,
      lane,
      false,
      lane.base.map(({ s }) => s),
    );
  }

  /** The rows of a majority, which also proves that nobody else leads by now: `confirm` asks for no more. */
  #read(x: number, lane: Lane, phase: 'read' | 'confirm' = 'read'): void {
    const [first, second] = this.nodes[x]!.rows;
    Object.assign(lane, { phase, heard: 1 << x, q: ++this.#questions, base: [first, second] });
    this.#sendAll(x, { t: 'read', r: lane.r, q: lane.q, s: lane.floor });
    this.#hasRead(x, lane);
  }

  #hasRead(x: number, lane: Lane): void {
    if (!this.#isEnough(lane.heard, 'ask', lane.page)) return;
    if (lane.phase === 'confirm') this.#finish(lane, 'ok', lane.out);
    else {
      const { rows } = this.nodes[x]!;
      for (const key of [0, 1]) if (rows[key]!.s === lane.base[key]!.s) lane.known.add(key);
      this.#run(x, lane, true);
    }
  }

  #run(x: number, lane: Lane, isSure: boolean, guards?: readonly number[]): void {
    const node = this.nodes[x]!;
    const { request, pending, base } = lane;
    if (node.floor > lane.floor) {
      this.#go(x);
      return;
    }
    if (!this.#admits(lane)) {
      this.#finish(lane, 'fail');
      return;
    }
    const hasReceipt = lane.attempt?.isInDoubt === true && lane.receipts.has(request);
    const kept = lane.receipts.get(request);
    if (hasReceipt && kept === undefined) {
      // The outcome stays unknown.
      if (this.origin.open.get(request) === lane.attempt) this.origin.open.delete(request);
      lane.phase = 'idle';
      return;
    }
    if (hasReceipt && this.#has('receipt-answered-at-once')) {
      this.#finish(lane, 'ok', kept);
      return;
    }
    const rowOf = (key: number): Row => newest(pending[key], base[key]!);
    Object.assign(request, { wall: this.#wall(node), stamp: 0 });
    const { out, writes } = hasReceipt ? { out: kept!, writes: {} } : execute(request, (key) => rowOf(key).v);
    const hasWritten = Object.keys(writes).length > 0;
    if (!hasWritten && !hasReceipt && (!lane.isOpen || this.#has('undecided-shown'))) {
      if (isSure || this.#has('memory-unconfirmed')) this.#finish(lane, 'ok', out);
      else {
        lane.out = out;
        this.#read(x, lane, 'confirm');
      }
      return;
    }
    lane.top = above(Math.max(request.wall, node.floor, lane.top, rowOf(0).s, rowOf(1).s), x);
    lane.carried = pending;
    const rows: Rows = this.#has('pending-dropped') ? {} : { ...lane.pending };
    for (const [key, v] of Object.entries(writes)) {
      rows[Number(key)] = { s: lane.top, v };
      lane.writtenIn[Number(key)] = lane.n + 1;
      request.stamp = lane.top;
    }
    lane.out = out;
    lane.receiptsBefore = lane.receipts;
    const carried = this.#has('receipts-not-carried') ? [] : [...lane.receipts];
    const receipts = new Map(carried.filter(([one]) => this.origin.open.has(one)));
    if (hasWritten && lane.attempt !== undefined) receipts.set(request, out);
    lane.receipts = receipts;
    this.#propose(x, lane, rows, guards);
  }

  /** An attempt must be younger than the ballot, and a retry must come before its receipt may be dropped. */
  #admits({ attempt, fence }: Lane): boolean {
    if (attempt === undefined) return true;
    if (attempt.fence < fence && !this.#has('fence-ignored')) return false;
    return (
      !attempt.isInDoubt || this.origin.open.has(attempt.request) || this.#has('answered-retry-admitted')
    );
  }

  #propose(x: number, lane: Lane, rows: Rows, guards?: readonly number[]): void {
    const { r, receipts, page, floor } = lane;
    const record = { r, n: ++lane.n, rows, receipts, page, floor, cleared: false };
    Object.assign(lane, {
      phase: 'write',
      heard: 0,
      refused: 0,
      record,
      pending: rows,
      isOpen: true,
      guards,
    });
    lane.learners = this.#hasLearners ? this.#chooseLearners(x) : [];
    this.#sendAll(x, { t: 'write', record, decided: lane.decided, guards }, lane.learners);
    if (this.#has('learned-before-commit')) this.#sendToLearners(x, lane);
    if (guards === undefined || this.#has('guarded-taken-first')) this.#takeOwn(x, lane, record);
  }

  /** Returns the largest minority, of followers that vary from record to record. */
  #chooseLearners(leader: number): readonly number[] {
    const followers = [...this.nodes.keys()].filter((x) => x !== leader);
    const first = (this.#now + this.#questions) % followers.length;
    return [...followers, ...followers].slice(first, first + followers.length / 2);
  }

  #sendToLearners(x: number, { learners, record }: Lane): void {
    for (const to of learners) this.#send(x, to, { t: 'learn', record });
  }

  #takeOwn(x: number, lane: Lane, record: Redo): void {
    const node = this.nodes[x]!;
    if (this.#take(node, record, lane.decided) !== 'stored') return;
    this.#vote(node, record, (t) => {
      if (lane.phase !== 'write' || lane.record !== record) return;
      if (t === 'dead') this.#replace(x, lane);
      else this.#voted(x, lane, x);
    });
  }

  #voted(x: number, lane: Lane, by: number): void {
    lane.heard |= 1 << by;
    if (this.#isEnough(lane.heard, 'write', lane.page)) this.#decide(x, lane);
  }

  /** Its record is from before a flush. Whoever leads next may find it, until another is decided in its place. */
  #replace(x: number, lane: Lane): void {
    lane.pending = lane.carried;
    if (!this.#has('withdrawn-receipt-kept')) lane.receipts = lane.receiptsBefore;
    this.#goByFlush(this.nodes[x]!, lane);
    lane.carried = lane.pending;
    lane.receiptsBefore = lane.receipts;
    lane.isReplacing = !this.#has('withdrawn-not-replaced');
    if (lane.isReplacing) this.#propose(x, lane, lane.pending);
    else this.#go(x);
  }

  #decide(x: number, lane: Lane): void {
    const node = this.nodes[x]!;
    const { isReplacing } = lane;
    if (isReplacing) Object.assign(lane, { phase: 'idle', isReplacing: false });
    else this.#finish(lane, 'ok', lane.out);
    const id = idOf(lane.record);
    Object.assign(lane, { isOpen: false, decided: id, applied: { id, by: 0, page: lane.page } });
    this.#sendAll(x, { t: 'done', r: id[0], n: id[1] }, lane.learners);
    this.#sendToLearners(x, lane);
    if (compare(idOf(node.record), id) !== 0)
      lane.r = 0; // another one leads already
    else {
      this.#apply(node);
      for (const key of Object.keys(lane.record!.rows)) lane.known.add(Number(key));
      this.#applied(x, lane, x);
    }
    if (isReplacing) this.#go(x);
  }

  #applied(x: number, lane: Lane, by: number): void {
    const { applied, phase } = lane;
    if (applied === undefined) return;
    applied.by |= 1 << by;
    if (!this.#isEnough(applied.by, 'write', applied.page) && !this.#has('applied-by-one')) return;
    const [r, n] = applied.id;
    // A later record may be under way, which carried these rows once more: the one after that need not.
    lane.pending = Object.fromEntries(
      Object.entries(lane.pending).filter(([key]) => (lane.writtenIn[Number(key)] ?? 0) > n),
    );
    if (phase === 'write') return;
    this.#sendAll(x, { t: 'clear', r, n });
    const { record } = this.nodes[x]!;
    if (record !== undefined && compare(idOf(record), applied.id) === 0) record.cleared = true;
  }

  /** `y` gets what `x` sent. */
  deliver(x: number, y: number, m: Message): void {
    const node = this.nodes[y]!;
    if (!node.isUp) return;
    if (this.#serveFlush(x, y, m)) return;
    if (m.t === 'repair') this.merge(node, m.key!, m.row!);
    else if (!this.#serve(x, y, node, m) && node.lane !== undefined) this.#hear(x, y, node.lane, m);
  }

  /** As a replica. False for an answer. */
  #serve(x: number, y: number, node: ModelNode, m: Message): boolean {
    const { promised, record } = node;
    const r = m.r ?? m.record?.r ?? 0;
    const answer = (t: string, more: Partial<Message> = {}): void =>
      this.#send(y, x, { t, r, promised: node.promised, ...more });
    const isLast = record !== undefined && compare(idOf(record), [r, m.n ?? 0]) === 0;
    switch (m.t) {
      case 'look':
        this.#learnFlush(node, m.s!);
        if (this.#isOpen(node, m.key!)) answer('busy', { q: m.q! });
        else answer('seen', { q: m.q!, row: this.#told(node, m.key!) });
        return true;
      case 'ask':
        if (r < promised) answer('no');
        else {
          if (!this.#has('promise-not-kept')) node.promised = r;
          answer('yes', { record });
        }
        return true;
      case 'read':
        if (r < promised && !this.#has('read-unchecked')) answer('no', { q: m.q! });
        else if (node.floor > m.s! && !this.#has('confirm-before-flush'))
          answer('dead', { q: m.q!, s: node.floor });
        else answer('rows', { q: m.q!, rows: [node.rows[0], node.rows[1]] });
        return true;
      case 'write': {
        const sent = m.record!;
        const tell = (t: string): void => answer(t, { n: sent.n, s: node.floor });
        if (!this.#has('flush-not-learned')) this.#learnFlush(node, sent.floor);
        const isUnmet = m.guards?.some((s, key) => s !== node.rows[key]!.s) && !this.#has('guards-ignored');
        const isDead = node.floor > sent.floor && !this.#has('record-before-flush');
        const t = isDead ? 'dead' : isUnmet ? 'no' : this.#take(node, sent, m.decided);
        if (t === 'stored') this.#vote(node, sent, tell);
        else if (t !== 'late') tell(t);
        return true;
      }
      case 'done':
        if (isLast) this.#apply(node);
        if (isLast) answer('applied', { n: m.n! });
        return true;
      case 'learn': {
        const { floor, rows, n } = m.record!;
        this.#learnFlush(node, floor);
        if (!this.#has('learner-stores-nothing'))
          for (const [key, row] of Object.entries(rows)) this.merge(node, Number(key), row);
        answer('applied', { n });
        return true;
      }
      case 'clear':
        if (isLast) {
          this.#apply(node);
          record.cleared = true;
        }
        return true;
      default:
        return false;
    }
  }

  /** As a coordinator. */
  #hear(x: number, y: number, lane: Lane, m: Message): void {
    for (const { s } of m.rows ?? [m.row ?? none]) this.#learnFlush(this.nodes[y]!, s);
    if (m.t === 'seen' || m.t === 'busy') {
      if (lane.phase !== 'look' || m.q !== lane.q) return;
      if (m.t === 'busy') lane.refused |= 1 << x;
      else Object.assign(lane, { seen: newest(lane.seen, m.row!), heard: lane.heard | (1 << x) });
      this.#looked(y, lane);
      return;
    }
    if (lane.r !== m.r) return;
    if (m.t === 'applied') {
      if (lane.applied !== undefined && compare(lane.applied.id, [m.r, m.n!]) === 0)
        this.#applied(y, lane, x);
    } else if (m.t === 'yes' && lane.phase === 'ask') {
      if (compare(idOf(m.record), idOf(lane.best)) > 0) lane.best = m.record;
      this.#promised(y, lane, x);
    } else if (
      m.t === 'rows' &&
      (lane.phase === 'read' || lane.phase === 'confirm') &&
      (m.q === lane.q || this.#has('old-check-counted'))
    ) {
      lane.heard |= 1 << x;
      lane.base = [newest(lane.base[0], m.rows![0]), newest(lane.base[1], m.rows![1])];
      this.#hasRead(y, lane);
    } else if (m.t === 'stored' && lane.phase === 'write' && m.n === lane.n) {
      if (lane.guards === undefined) this.#voted(y, lane, x);
      else this.#met(y, lane, x);
    } else if (m.t === 'dead') {
      this.#learnFlush(this.nodes[y]!, m.s!);
      if (lane.phase === 'write' && m.n === lane.n) this.#replace(y, lane);
      else if ((lane.phase === 'read' || lane.phase === 'confirm') && m.q === lane.q) this.#go(y);
    } else if (m.t === 'no' && lane.phase !== 'idle' && lane.phase !== 'look') this.#refused(x, y, lane, m);
  }

  #met(x: number, lane: Lane, by: number): void {
    const { record, decided } = lane;
    lane.guards = undefined;
    lane.heard |= 1 << by;
    this.#sendAll(x, { t: 'write', record, decided }, lane.learners);
    this.#takeOwn(x, lane, record!);
  }

  #refused(x: number, y: number, lane: Lane, m: Message): void {
    if (lane.phase !== 'write' && lane.tries < 3) {
      this.#ask(y, lane, m.promised!);
      return;
    }
    lane.refused |= 1 << x;
    const others = (2 ** this.#count - 1) & ~lane.refused;
    if (lane.phase === 'write' && this.#isEnough(others, 'write', lane.page)) return;
    this.giveUp(y);
  }

  // What can happen.

  giveUp(x: number): void {
    const { lane } = this.nodes[x]!;
    assert(lane !== undefined, 'a coordinator has a lane');
    this.#finish(lane, lane.phase === 'write' ? 'unknown' : 'fail');
    lane.r = 0;
  }

  repair(x: number, y: number, key: number): void {
    this.#send(x, y, { t: 'repair', key, row: this.nodes[x]!.rows[key]! });
  }

  crash(x: number): void {
    const node = this.nodes[x]!;
    if (this.isBusy(x) && node.lane!.attempt === undefined) node.lane!.request.told = this.#now++;
    if (this.flush?.x === x) this.giveUpFlush();
    const promised = this.#has('promise-lost') ? 0 : node.promised;
    Object.assign(node, { isUp: false, lane: undefined, isApplied: false, waiting: undefined, promised });
  }

  /** A disk is lost, if all others are whole. */
  lose(x: number): void {
    if (this.#isChanging || this.nodes.some(({ isLost, isUp }) => isLost || !isUp)) return;
    this.crash(x);
    Object.assign(this.nodes[x]!, {
      isLost: true,
      promised: 0,
      record: undefined,
      rows: [none, none],
      floor: 0,
      highest: 0,
      voted: 0,
    });
  }

  /** Up again; after a loss only when all others told what they hold. */
  restart(x: number): void {
    const node = this.nodes[x]!;
    const others = this.nodes.filter((other) => other !== node);
    if (node.isLost) {
      if (others.some(({ isUp }) => !isUp)) return;
      if (!this.#has('earlier-run-counted')) this.#reborn(x);
      for (const { rows, promised, record } of this.#has('relearned-from-one')
        ? others.slice(0, 1)
        : others) {
        for (const key of [0, 1]) this.merge(node, key, rows[key]!);
        if (!this.#has('promise-not-relearned')) node.promised = Math.max(node.promised, promised);
        const isLater = compare(idOf(record), idOf(node.record)) > 0;
        if (isLater && !this.#has('record-not-relearned')) node.record = { ...record! };
        if (record !== undefined) this.#observe(node, record);
      }
    }
    Object.assign(node, { isUp: true, isLost: false });
  }

  /** The others know of a new run before it is made whole: that the one before took a record counts no more (docs/internals/lost-disks.md). */
  #reborn(x: number): void {
    for (const [y, { lane }] of this.nodes.entries()) {
      const at = x * this.#count + y;
      this.pipes[at] = this.pipes[at]!.filter(({ t }) => t !== 'stored' && t !== 'stamp');
      if (lane?.phase === 'write') lane.heard &= ~(1 << x);
    }
    if (this.flush !== undefined) this.flush.reborn |= 1 << x;
    if (this.flush?.phase === 'stamp') this.flush.heard &= ~(1 << x);
  }

  /** A node turns to the next page of the change of owners: when all know this one, and the newcomer has the rows. */
  turnPage(x: number, pair: readonly number[]): void {
    const node = this.nodes[x]!;
    const page = node.page + 1;
    if (!this.#isChanging || page > 3 || this.nodes.some((other) => other.page < page - 1)) return;
    if (page === 2) {
      const isOld = ({ record }: ModelNode): boolean =>
        record !== undefined && !record.cleared && record.page < 1;
      if (this.nodes.slice(0, 3).some(isOld) && !this.#has('not-fetched')) return;
      for (const y of pair)
        for (const key of [0, 1]) this.merge(this.nodes[3]!, key, this.nodes[y]!.rows[key]!);
    }
    node.page = page;
    const { lane } = node;
    if (lane === undefined) return;
    const hasSameReaders = page !== 2 || this.#has('ballot-survives-switch');
    if (this.#keepsBallots && hasSameReaders && lane.r !== 0 && lane.page === page - 1)
      this.#keepBallot(x, lane);
    else if (this.isBusy(x) && (lane.phase !== 'write' || lane.page < page - 1)) this.giveUp(x);
  }

  /** Carries the ballot into the node's new epoch. Its record in flight is sent again, for that epoch's quorum. */
  #keepBallot(x: number, lane: Lane): void {
    const { page } = this.nodes[x]!;
    if (lane.phase === 'look' || lane.phase === 'ask' || !this.isOwner(x)) {
      if (this.isBusy(x)) this.giveUp(x);
      return;
    }
    Object.assign(lane, { page, applied: undefined });
    if (lane.phase !== 'write') return;
    Object.assign(lane, { heard: 0, refused: 0, record: { ...lane.record!, page } });
    this.#sendAll(x, { t: 'write', record: lane.record, decided: lane.decided });
    this.#takeOwn(x, lane, lane.record!);
  }
}

function generator(seed: number): (below: number) => number {
  let state = Math.imul(seed + 1, 0x9e3779b9);
  return (below) => {
    state = (state + 0x9e3779b9) | 0;
    let t = state ^ (state >>> 16);
    t = Math.imul(t, 0x21f0aaad);
    t = Math.imul(t ^ (t >>> 15), 0x735a2d97);
    return ((t ^ (t >>> 15)) >>> 0) % below;
  };
}

/** One random history. False if it is not as promised, or nobody answers any more when all is well again. */
export function holds(seed: number, options: ModelOptions = {}): boolean {
  const random = generator(seed);
  const total = 3 + random(5);
  const newRequest = (id: string, kind: string): Request => ({
    ...{ id, kind, key: random(2), expect: '', state: 'new', out: '', isFast: false },
    ...{ begin: 0, end: Number.POSITIVE_INFINITY, told: Number.POSITIVE_INFINITY },
    ...{ ttl: options.isExpiring && random(2) === 0 ? (1 + random(6)) * tick : 0, wall: 0, stamp: 0 },
  });
  const kindOf = (i: number): string => {
    if (options.wish === 'expired-for-good') return i === 0 ? 'set' : 'get';
    return options.isExpiring && random(2) === 0 ? ['get', 'set'][random(2)]! : kinds[random(kinds.length)]!;
  };
  const requests = Array.from({ length: total }, (_, i) => newRequest('abcdefgh'[i]!, kindOf(i)));
  const world = new World(options, () => {
    if (options.hasOneClock) return 0;
    if (options.isExpiring) return random(5) * tick;
    return random(3) === 0 ? random(5) * 8000 : 0;
  });
  // The flush comes before this request. Clients may wait for it, and it for them; or go on one by one while its stamp is late.
  const flushAt = options.isFlushing ? 1 + random(total - 1) : -1;
  const flushMode = options.isFlushing ? ['alone', 'late', 'among', 'among'][random(4)] : undefined;
  const isFlushAlone = flushMode === 'alone';
  const count = world.nodes.length;
  const trouble = random(4);
  let next = 0;
  let valueSeen = '';
  const { open, unread } = world.origin;
  const isBusy = (): boolean => open.size > 0 || world.nodes.some((_, x) => world.isBusy(x));
  const hasWork = (): boolean => next < total || isBusy() || unread.some(({ length }) => length > 0);
  // Its attempts wait long, as in the socket of a frozen node.
  const slow = options.isRetrying ? random(count) : -1;
  for (let step = 0; step < (options.isRetrying ? 1200 : 400) && hasWork(); step++) {
    if (options.isRetrying) stepOrigin(world, random, slow);
    const dice = random(1000);
    const x = random(count);
    const node = world.nodes[x]!;
    if (dice < 90 && next === flushAt && world.flush === undefined) {
      if (node.isUp && !(isFlushAlone && isBusy())) world.beginFlush(x, newRequest('!', 'flush'));
    } else if (dice < 90 && isFlushAlone && world.isFlushing) {
      if (random(20) === 0) world.giveUpFlush();
    } else if (dice < 90) {
      if (flushMode === 'late' && (isBusy() || world.flush?.phase === 'clocks')) continue;
      if (next >= total || !node.isUp || world.isBusy(x) || !world.isOwner(x)) continue;
      requests[next]!.expect = random(2) === 0 ? '' : valueSeen;
      world.requests.push(requests[next]!);
      const request = requests[next++]!;
      if (options.isRetrying && !['get', 'both'].includes(request.kind)) world.submit(x, request);
      else world.begin(x, request);
    } else if (dice < 90 + 20 * trouble) world.repair(x, (x + 1 + random(count - 1)) % count, random(2));
    else if (dice < 155 + 5 * trouble) {
      if (!node.isUp) world.restart(x);
      else if (trouble > 0 && random(6) === 0) random(3) === 0 ? world.lose(x) : world.crash(x);
    } else if (dice < 190) {
      if (world.isBusy(x) && random(8) === 0) world.giveUp(x);
      else if (node.waiting !== undefined && random(3) === 0) world.stopWaiting(node);
    } else if (dice < 215) {
      if (node.isUp)
        world.turnPage(
          x,
          [
            [0, 1],
            [1, 2],
            [0, 2],
          ][random(3)]!,
        );
    } else {
      const at = random(count * count);
      const pipe = world.pipes[at]!;
      const fate = random(100);
      if (pipe.length === 0) continue;
      if (pipe[0]!.t === 'flush' && flushMode === 'late') pipe.push(pipe.shift()!);
      else if (fate < 4 * trouble) pipe.shift();
      else if (fate < 6 * trouble) pipe.push(pipe[random(pipe.length)]!);
      else world.deliver(Math.floor(at / count), at % count, pipe.shift()!);
    }
    const last = requests[next - 1];
    if (last?.state === 'ok' && last.kind === 'get') valueSeen = last.out;
  }
  return isAnswered(world, random, newRequest) && isAsPromised(world, options);
}

/** Lets a node read an attempt. Now and then the origin suspects a target and tries another, or gives up. */
function stepOrigin(world: World, random: (below: number) => number, slow: number): void {
  const { origin, nodes } = world;
  const x = random(nodes.length);
  if (random(x === slow ? 30 : 3) === 0) world.readAttempt(x);
  for (const request of [...origin.open.keys()]) {
    const dice = random(1000);
    if (dice < 12) origin.send(request, x, true);
    else if (dice === 12) origin.open.delete(request);
  }
}

/** Faults end. Whoever is asked now must answer. */
function isAnswered(
  world: World,
  random: (below: number) => number,
  newRequest: (id: string, kind: string) => Request,
): boolean {
  const count = world.nodes.length;
  for (let x = 0; x < count; x++) if (!world.nodes[x]!.isLost) world.restart(x);
  for (let x = 0; x < count; x++) world.restart(x);
  for (const id of 'xyz') {
    let x = random(count);
    while (!world.isOwner(x)) x = random(count);
    const request = newRequest(id, 'both');
    world.requests.push(request);
    for (let tries = 0; request.state !== 'ok'; tries++) {
      if (tries === 20) return false;
      for (const node of world.nodes) world.stopWaiting(node);
      if (world.isBusy(x)) world.giveUp(x);
      world.begin(x, request);
      for (let moved = true; moved && world.isBusy(x); ) {
        moved = false;
        for (const [at, pipe] of world.pipes.entries()) {
          const message = pipe.shift();
          if (message === undefined) continue;
          world.deliver(Math.floor(at / count), at % count, message);
          moved = true;
        }
      }
    }
  }
  return true;
}
