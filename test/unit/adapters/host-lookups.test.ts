/** Lookups of host names, against a name server that answers when the test tells it to. */

import assert from 'node:assert/strict';
import dns, { type LookupAddress } from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { HostLookups, useForAllConnections } from '../../../src/adapters/net/host-lookups.ts';
import { httpCall, readBodyText } from '../../../src/http/client/http-call.ts';

class NameServer {
  now = 0;
  readonly #open: { host: string; answer: PromiseWithResolvers<LookupAddress[]> }[] = [];
  readonly lookups = new HostLookups(
    (host) => {
      this.#open.push({ host, answer: Promise.withResolvers() });
      return this.#open.at(-1)!.answer.promise;
    },
    () => this.now,
  );

  /** The names that occupy a thread. */
  get running(): string[] {
    return this.#open.map(({ host }) => host);
  }

  /** Returns the addresses, or the error code. */
  ask(host: string, guess?: string): Promise<string> {
    return this.lookups.addressesOf(host, guess).then(
      (all) => all.map(({ address }) => address).join(),
      ({ code }) => code,
    );
  }

  /** @param result an address, or an error code */
  async answer(host: string, result: string, afterMs = 0): Promise<void> {
    assert.ok(this.running.includes(host), `${host} is being looked up`);
    const { answer } = this.#open.splice(this.running.indexOf(host), 1)[0]!;
    this.now += afterMs;
    if (result.startsWith('E')) answer.reject({ code: result });
    else answer.resolve([{ address: result, family: 4 }]);
    await nextIteration();
  }

  async exchange(host: string, result: string, afterMs = 0, guess?: string): Promise<string> {
    const asked = this.ask(host, guess);
    await this.answer(host, result, afterMs);
    return asked;
  }
}

describe('HostLookups', () => {
  it('makes one lookup for all who wait for a name', async () => {
    const server = new NameServer();
    const asked = [server.ask('dead'), server.ask('dead'), server.ask('dead')];
    assert.deepEqual(server.running, ['dead']);
    assert.equal(await server.exchange('live', '127.0.0.2'), '127.0.0.2');
    await server.answer('dead', 'EAI_AGAIN');
    assert.deepEqual(await Promise.all(asked), ['EAI_AGAIN', 'EAI_AGAIN', 'EAI_AGAIN']);
  });

  it('follows a prompt name server at once, also if it denies the name', async () => {
    const server = new NameServer();
    for (const result of ['127.0.0.2', '127.0.0.3', 'ENOTFOUND'])
      assert.equal(await server.exchange('n', result, 0, '127.0.0.9'), result);
    assert.equal(await server.exchange('n', 'EAI_AGAIN'), 'EAI_AGAIN');
  });

  it('returns the last good address, after a guess, while the name server fails or is silent', async () => {
    const server = new NameServer();
    await server.exchange('n', '127.0.0.2');
    assert.equal(await server.exchange('n', 'EAI_AGAIN'), '127.0.0.2');
    assert.deepEqual(await Promise.all([server.ask('n'), server.ask('n', '127.0.0.9')]), [
      '127.0.0.2',
      '127.0.0.9,127.0.0.2',
    ]);
    await server.answer('n', '127.0.0.3', 5000);
    assert.equal(await server.ask('n'), '127.0.0.3');
  });

  it('pauses a slow name, until its host is known to be up', async () => {
    const server = new NameServer();
    await server.exchange('dead', 'EAI_AGAIN', 5000);
    server.now += 19_000;
    assert.deepEqual([await server.ask('dead'), server.running], ['EAI_AGAIN', []]);
    server.now += 1000;
    await server.exchange('dead', 'EAI_AGAIN', 5000);
    server.lookups.resume('dead');
    assert.equal(await server.exchange('dead', '127.0.0.2'), '127.0.0.2');
  });

  it('gives all slow names together one thread', async () => {
    const server = new NameServer();
    const dead = ['a', 'b', 'c'];
    for (const host of dead) await server.exchange(host, 'EAI_AGAIN', 5000);
    server.now += 60_000;
    for (const host of dead) void server.ask(host);
    for (const host of dead) {
      assert.deepEqual(server.running, [host]);
      assert.equal(await server.exchange('live', '127.0.0.2'), '127.0.0.2');
      await server.answer(host, 'EAI_AGAIN', 5000);
    }
  });

  it('serves the HTTP calls of the process, but not its listeners', async (context) => {
    const { lookup } = dns;
    const http = createServer((_, response) => response.end('hello'));
    context.after(() => {
      dns.lookup = lookup;
      http.close();
    });
    const asked: string[] = [];
    const resolve = async (host: string): Promise<LookupAddress[]> => {
      asked.push(host);
      return [
        {
          address: (http.address() as AddressInfo).address,
          family: (http.address() as AddressInfo).family === 'IPv6' ? 6 : 4,
        },
      ];
    };
    useForAllConnections(new HostLookups(resolve));
    await once(http.listen(0, 'localhost'), 'listening');
    assert.deepEqual(asked, []);
    const response = await httpCall(`localhost:${(http.address() as AddressInfo).port}`, '/');
    assert.deepEqual([await readBodyText(response), asked], ['hello', ['localhost']]);
  });
});
