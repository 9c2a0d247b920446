/** The login throttle under a manual clock: by itself, and behind AUTH and HELLO. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  LOGIN_BUCKETS_MAX,
  LOGIN_BURST,
  LOGIN_INTERVAL_MS,
  LOGIN_QUEUE_MAX,
  LOGIN_WAITING_MAX,
  LoginThrottle,
} from '../../../src/users/login-throttle.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, FakeServerContext, fakeServer, showReply } from '../../support/fake-server.ts';

class Logins {
  readonly checked: string[] = [];
  readonly serverContext = new FakeServerContext();
  #now = 0;
  #guesses = 0;
  readonly throttle = new LoginThrottle({
    now: () => this.#now,
    poll: (check) => this.serverContext.poll(check),
  });

  submit(host: string, password: string): 'checked' | 'waits' | 'refused' {
    const before = this.checked.length;
    const check = (failed: () => void): void => {
      this.checked.push(password);
      if (password !== 'right') failed();
    };
    if (!this.throttle.submit({ host, digest: () => password, check })) return 'refused';
    return this.checked.length > before ? 'checked' : 'waits';
  }

  guess(host: string, count: number): string[] {
    return Array.from({ length: count }, () => this.submit(host, `guess${this.#guesses++}`));
  }

  advance(ms: number): void {
    this.#now += ms;
    this.serverContext.tick();
  }
}

describe('LoginThrottle', () => {
  it('checks a burst at once and then one guess per interval, in order, and recovers', () => {
    const logins = new Logins();
    logins.guess('10.0.0.1', LOGIN_BURST + 5);
    assert.equal(logins.submit('10.0.0.1', 'right'), 'waits');
    for (let intervals = 0; intervals < 6; intervals++) {
      assert.equal(logins.checked.length, LOGIN_BURST + intervals);
      logins.advance(LOGIN_INTERVAL_MS);
    }
    assert.equal(logins.checked.at(-1), 'right');
    assert.equal(logins.serverContext.checks.length, 0);
    logins.advance(3_600_000);
    assert.equal(logins.guess('10.0.0.1', 2 * LOGIN_BURST).indexOf('waits'), LOGIN_BURST);
  });

  it('never delays correct logins by themselves, and does not refill for them', () => {
    const logins = new Logins();
    for (let i = 0; i < LOGIN_BURST; i++) {
      for (let j = 0; j < 100; j++) assert.equal(logins.submit('10.0.0.1', 'right'), 'checked');
      logins.guess('10.0.0.1', 1);
    }
    assert.deepEqual(logins.guess('10.0.0.1', 1), ['waits']);
  });

  it('slows down a client that repeats one wrong password, but not the others at its address', () => {
    const logins = new Logins();
    const outcomes = Array.from({ length: 1000 }, () => logins.submit('10.0.0.1', 'outdated'));
    assert.equal(outcomes.indexOf('waits'), 1 + LOGIN_BURST);
    assert.equal(logins.submit('10.0.0.1', 'right'), 'checked');
  });

  it('counts by IPv4 address, by /64 of IPv6, and loopback as one', () => {
    for (const [first, same, other] of [
      ['10.0.0.1', '::ffff:10.0.0.1', '10.0.0.2'],
      ['2001:db8::1', '2001:db8:0:0:a:b:c:d', '2001:db8:0:1::1'],
      ['2001::1:2:3:4:5', '2001:0:0:1::', '2001::2:2:3:4:5'],
      ['127.0.0.2', '::1', '10.0.0.1'],
    ] as const) {
      const logins = new Logins();
      logins.guess(first, LOGIN_BURST);
      assert.deepEqual([logins.submit(same, 'right'), logins.submit(other, 'right')], ['waits', 'checked']);
    }
  });

  it('bounds its queues and its table', () => {
    const logins = new Logins();
    assert.equal(logins.guess('10.0.0.0', 1000).indexOf('refused'), LOGIN_BURST + LOGIN_QUEUE_MAX);
    const others = Array.from({ length: 40 }, (_, i) => logins.guess(`10.0.1.${i}`, 200)).flat();
    assert.equal(others.filter((outcome) => outcome === 'waits').length, LOGIN_WAITING_MAX - LOGIN_QUEUE_MAX);
    for (let i = 0; i < LOGIN_BUCKETS_MAX; i++) logins.guess(`10.1.${i >> 8}.${i & 255}`, 1);
    assert.equal(logins.throttle.size, LOGIN_BUCKETS_MAX);
    // The queues of dropped buckets are still served.
    for (let i = 0; i < LOGIN_QUEUE_MAX; i++) logins.advance(LOGIN_INTERVAL_MS);
    assert.equal(logins.serverContext.checks.length, 0);
    assert.equal(logins.guess('10.2.0.0', LOGIN_BURST + 1).at(-1), 'waits');
  });
});

describe('AUTH and HELLO after failed logins', () => {
  function server() {
    const node = new FakeNode();
    const { dispatcher, serverContext, client: admin } = fakeServer(node);
    admin.ask('acl setuser default resetpass >right');
    const connect = (): FakeClient => new FakeClient(dispatcher, serverContext);
    for (let i = 0; i < LOGIN_BURST; i++) assert.match(connect().ask(`auth first${i}`), /^-WRONGPASS/);
    const advance = (): void => {
      node.now += LOGIN_INTERVAL_MS;
      serverContext.tick();
    };
    return { admin, connect, advance };
  }

  it('are paced in a pipeline, while an authenticated connection is served', () => {
    const { admin, connect, advance } = server();
    const client = connect();
    const lines = ['auth a', 'hello 2 auth default b', 'auth nobody c', 'auth right', 'ping'];
    const answers = lines.map((line) => client.send(line.split(' ')));
    const done = (): number => answers.filter(({ pending }) => !pending).length;
    for (let intervals = 0; intervals < 4; intervals++) {
      assert.equal(done(), intervals);
      assert.equal(client.session.blocked, true, 'the socket is not read');
      assert.equal(admin.ask('ping'), '+PONG|');
      advance();
    }
    const codes = answers.map(({ reply }) => showReply(reply).split(/[ |]/)[0]);
    assert.deepEqual(codes, ['-WRONGPASS', '-WRONGPASS', '-WRONGPASS', '+OK', '+PONG']);
    assert.equal(client.session.blocked, false);
  });

  it('are paced inside a transaction', () => {
    const { admin, advance } = server();
    for (const line of ['multi', 'auth a', 'auth b']) admin.ask(line);
    const answer = admin.send(['exec']);
    advance();
    assert.equal(answer.pending, true);
    advance();
    assert.match(showReply(answer.reply), /^\*2\|-WRONGPASS.*\|-WRONGPASS/);
  });

  it('are refused unchecked when too many wait, and cost no time once their connection is closed', () => {
    const { connect, advance } = server();
    const waiting = Array.from({ length: LOGIN_QUEUE_MAX - 1 }, connect);
    for (const [i, client] of waiting.entries()) assert.equal(client.ask(`auth guess${i}`), 'pending');
    const last = connect().send(['auth', 'right']);
    const refused = connect();
    assert.match(refused.ask('auth right'), /^-TRYAGAIN too many failed logins/);
    assert.match(refused.ask('ping'), /^-NOAUTH/);
    for (const client of waiting) client.session.end();
    advance();
    assert.equal(showReply(last.reply), '+OK|');
  });
});
