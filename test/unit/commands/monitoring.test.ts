/** LATENCY, COMMANDLOG and HOTKEYS, and their settings. SLOWLOG is in `diagnostics.test.ts`. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { logSettings } from '../../../src/commands/monitoring/log-settings.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

/** Sends a command whose reply takes `milliseconds`. */
function sendSlowly(
  node: FakeNode,
  client: FakeClient,
  milliseconds: number,
  ...args: readonly string[]
): void {
  node.holdsReplies = true;
  client.send(args);
  node.now += milliseconds;
  node.holdsReplies = false;
  while (node.held.length > 0) node.release();
}

describe('monitoring', () => {
  it('LATENCY keeps the worst sample of each second, until it is reset', () => {
    const node = new FakeNode();
    const { client, dispatcher } = fakeServer(node);
    assert.match(client.ask('latency doctor'), /Nothing took 10 ms/);
    assert.equal(client.ask('latency latest'), '*0|');
    for (const took of [20, 300, 9, 400]) sendSlowly(node, client, took, 'get', 'a');
    dispatcher.statistics.latencyEvents.record('event-loop', 50, node.now);
    assert.equal(
      client.ask('latency latest'),
      '*2|*4|$7|command|:1700000000|:400|:400|*4|$10|event-loop|:1700000000|:50|:50|',
    );
    sendSlowly(node, client, 1000, 'get', 'a');
    assert.equal(client.ask('latency history command'), '*2|*2|:1700000000|:400|*2|:1700000001|:1000|');
    assert.equal(client.ask('latency history none'), '*0|');
    assert.match(client.ask('latency graph command'), /#{16} 400 ms\n.*#{40} 1000 ms\n/);
    assert.match(client.ask('latency doctor'), /command: 2 samples, 700 ms on average, 1000 ms at most/);
    assert.equal(client.ask('latency reset none event-loop'), ':1|');
    assert.equal(client.ask('latency reset'), ':1|');
    assert.equal(client.ask('latency latest'), '*0|');
  });

  it('LATENCY HISTOGRAM adds up to all calls, though only some are timed', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    for (let i = 0; i < 640; i++) sendSlowly(node, client, i % 2 === 0 ? 1 : 3, 'set', `k${i}`, 'v');
    const shown = client.ask('latency histogram set client');
    assert.match(
      shown,
      /^\*2\|\$3\|set\|\*4\|\$5\|calls\|:640\|\$14\|histogram_usec\|\*4\|:1024\|:\d+\|:4096\|:640\|$/,
    );
    assert.match(
      client.ask('info latencystats'),
      /latency_percentiles_usec_set:p50=\d+\.\d{3},p99=3\d{3}\.\d{3}/,
    );
    client.ask('client id');
    assert.match(client.ask('latency histogram client'), /^\*2\|\$9\|client\|id\|/);
    assert.equal(client.ask('latency histogram nothing'), '*0|');
  });

  it('COMMANDLOG records large requests and replies, with shortened arguments', () => {
    const { client, serverContext, dispatcher } = fakeServer(new FakeNode());
    serverContext.settings = logSettings(dispatcher.statistics);
    const large = 'x'.repeat(200_000);
    client.askArgs(['set', 'large', large]);
    client.ask('get large');
    client.askArgs(['rpush', 'list', ...Array.from({ length: 50 }, () => 'y'.repeat(4000))]);
    client.ask('lrange list 0 -1');
    client.ask('set small 1');
    assert.match(
      client.ask('commandlog get -1 large-request'),
      /^\*2\|\*6\|:1\|.*:20\d{4}\|.*rpush.*:0\|.*:2000\d\d\|/,
    );
    assert.match(client.ask('commandlog get 10 large-reply'), /^\*2\|\*6\|:1\|.*lrange.*get\|\$5\|large\|/);
    assert.equal(client.ask('commandlog len slow'), ':0|');
    assert.match(client.ask('commandlog get 1 middle'), /^-ERR type should be one of/);
    assert.equal(client.ask('config set commandlog-request-larger-than -1'), '+OK|');
    client.askArgs(['set', 'large', large]);
    assert.equal(client.ask('commandlog len large-request'), ':2|');
    assert.equal(client.ask('commandlog reset large-request'), '+OK|');
    assert.equal(client.ask('commandlog len large-request'), ':0|');
    assert.equal(client.ask('config set slowlog-log-slower-than 0'), '+OK|');
    client.ask('set small 2');
    client.ask('config set slowlog-max-len 1');
    assert.equal(client.ask('slowlog len'), ':1|');
  });

  it('HOTKEYS lists the most expensive keys that the user may access', () => {
    const node = new FakeNode();
    const { client, serverContext, dispatcher } = fakeServer(node);
    assert.equal(client.ask('hotkeys get'), '$-1|');
    assert.match(client.ask('hotkeys start metrics 2 cpu'), /^-ERR METRICS count does not match/);
    assert.match(client.ask('hotkeys start metrics 1 cpu count 65'), /^-ERR COUNT must be/);
    assert.match(client.ask('hotkeys start metrics 1 cpu all 5'), /^-ERR syntax error/);
    assert.equal(client.ask('hotkeys start metrics 2 cpu net count 2 duration 60'), '+OK|');
    assert.match(client.ask('hotkeys start metrics 1 cpu'), /^-ERR hotkey tracking session already/);
    sendSlowly(node, client, 30, 'get', 'slow');
    for (let i = 0; i < 5000; i++) client.ask(`get cold:${i}`);
    client.askArgs(['set', 'fat', 'x'.repeat(100_000)]);
    for (let i = 0; i < 100; i++) client.ask('get fat');
    const shown = client.ask('hotkeys get');
    assert.match(
      shown,
      /^\*1\|\*\d+\|\$15\|tracking-active\|:1\|\$12\|sample-ratio\|:1\|\$14\|selected-slots\|\*1\|\*2\|:0\|:16383\|/,
    );
    assert.match(shown, /by-cpu-time-us\|\*4\|\$4\|slow\|:30000\|/);
    assert.match(shown, /by-net-bytes\|\*4\|\$3\|fat\|:101\d{5}\|/);
    client.ask('acl setuser other on nopass +@all ~cold:*');
    const other = new FakeClient(dispatcher, serverContext);
    other.ask('auth other x');
    assert.doesNotMatch(other.ask('hotkeys get'), /slow|fat/);
    assert.match(client.ask('hotkeys reset'), /^-ERR hotkey tracking session in progress/);
    dispatcher.statistics.sampleRate(node.monotonic() + 61_000);
    assert.match(client.ask('hotkeys get'), /tracking-active\|:0\|.*collection-duration-ms\|:60000\|/);
    assert.equal(client.ask('hotkeys stop'), '$-1|');
    assert.equal(client.ask('hotkeys reset'), '+OK|');
    assert.equal(client.ask('hotkeys get'), '$-1|');
  });

  it('HOTKEYS counts only the selected slots', () => {
    const { client } = fakeServer(new FakeNode());
    const slot = Number(client.ask('cluster keyslot a').slice(1, -1));
    client.ask(`hotkeys start metrics 1 net sample 2 slots 2 ${slot + 1} ${slot}`);
    for (let i = 0; i < 1000; i++) client.ask(`set ${i % 2 === 0 ? 'a' : 'b'} 1`);
    client.ask('hotkeys stop');
    const shown = client.ask('hotkeys get');
    assert.match(shown, new RegExp(`selected-slots\\|\\*1\\|\\*2\\|:${slot}\\|:${slot + 1}\\|`));
    assert.match(shown, /net-bytes-all-commands-selected-slots\|:\d+\|/);
    assert.match(shown, /by-net-bytes\|\*2\|\$1\|a\|:\d+\|$/);
  });
});
