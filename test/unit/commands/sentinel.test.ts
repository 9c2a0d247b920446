/** Sentinels agree on one master for each application, change it only when it is lost, and announce only that. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { TOPIC_NODES } from '../../../src/node/api/pubsub.ts';
import { cutBetween, freeze } from '../../support/pumped-faults.ts';
import { SentinelCluster, switchesOf } from '../../support/pumped-sentinels.ts';

const goRedis = 'subscribe +switch-master +replica-reconf-done';
const nodeRedis = 'psubscribe switch-master [-+]sdown';
const jedis = 'subscribe +switch-master';

/** An application that has asked n1, is subscribed there, and is connected to its master. */
function connected(subscription = goRedis, cluster = new SentinelCluster()) {
  const master = cluster.masterAt('n1', 'app');
  const subscriber = cluster.subscribe('n1', 'app', subscription);
  cluster.open(master, 'app(tag)');
  cluster.run(1500);
  const third = cluster.ids.find((id) => id !== 'n1' && id !== master)!;
  return { cluster, master, third, subscriber };
}

describe('SENTINEL', () => {
  it('knows one master, which has the name of the cluster', () => {
    const cluster = new SentinelCluster();
    const ask = (line: string) => cluster.askAll(['n1'], 'app', line)[0]!;
    assert.equal(ask('sentinel get-master-addr-by-name mymaster'), '*-1|');
    for (const word of ['master', 'sentinels', 'replicas', 'slaves', 'ckquorum'])
      assert.equal(ask(`sentinel ${word} mymaster`), '-ERR No such master with that name|');
    const master = ask(`sentinel master ${cluster.masterName}`);
    assert.match(master, /\|\$2\|ip\|\$9\|127\.0\.0\.1\|.*\|flags\|\$6\|master\|.*\|num-slaves\|\$1\|2\|/);
    assert.equal(ask('sentinel masters'), `*1|${master}`);
  });

  it('lists the other nodes as Sentinels, and flags those that are down', () => {
    const cluster = new SentinelCluster();
    const ask = (word: string) => cluster.askAll(['n1'], 'app', `sentinel ${word} ${cluster.masterName}`)[0]!;
    cluster.kill('n3');
    assert.match(
      ask('sentinels'),
      /^\*2\|.*\|6372\|.*\$8\|sentinel\|.*\|6373\|.*\$28\|sentinel,s_down,disconnected\|$/,
    );
    assert.match(ask('ckquorum'), /^\+OK 2 usable Sentinels/);
    cluster.kill('n2');
    assert.match(ask('ckquorum'), /^-NOQUORUM 1 usable Sentinels/);
  });

  it('lists the other members as replicas, which have that role only for the application that asked', () => {
    const { cluster, master, third } = connected();
    const rolesAt = (id: string, library: string) => {
      const client = cluster.open(id, library);
      return [client.ask('role').split('|')[2], /role:(\w+)/.exec(client.ask('info replication'))![1]];
    };
    assert.deepEqual(rolesAt(third, 'app'), ['master', 'master']);
    const [replicas] = cluster.askAll(['n1'], 'app', `sentinel replicas ${cluster.masterName}`);
    const ports = [...replicas!.matchAll(/\|port\|\$4\|637(\d)\|/g)].map(([, digit]) => `n${digit}`);
    assert.deepEqual(ports, ['n1', third]);
    assert.deepEqual(rolesAt(third, 'app'), ['slave', 'slave']);
    assert.deepEqual(rolesAt(third, 'other'), ['master', 'master']);
    assert.deepEqual(rolesAt(master, 'app'), ['master', 'master']);
    cluster.kill(master);
    assert.deepEqual(rolesAt(cluster.masterAt('n1', 'app'), 'app'), ['master', 'master']);
  });
});

describe('machines with several processes', () => {
  const machines = () => new SentinelCluster({ ids: ['n1', 'n2', 'n3', 'n1~2', 'n2~2', 'n3~2'] });

  it('keep their applications while any process serves', () => {
    const { cluster, master, third, subscriber } = connected(goRedis, machines());
    assert.deepEqual(cluster.mastersAt(['n1~2', `${third}~2`], 'app'), [master, master]);
    assert.match(cluster.askAll(['n1~2'], 'app', `sentinel sentinels ${cluster.masterName}`)[0]!, /^\*2\|/);
    cluster.kill(master);
    cluster.run(1500);
    assert.deepEqual([cluster.masterAt('n1', 'app'), ...switchesOf(subscriber)], [master]);
    cluster.kill(`${master}~2`);
    cluster.run(1500);
    const next = cluster.masterAt(third, 'app');
    assert.notEqual(next, master);
    assert.deepEqual(switchesOf(subscriber), [next]);
  });

  it('release their clients only once all processes have drained', () => {
    const { cluster, master, third, subscriber } = connected(goRedis, machines());
    const processes = [master, `${master}~2`];
    for (const id of processes) cluster.stopServing(id);
    cluster.drained(master);
    cluster.run(500);
    assert.deepEqual([cluster.drained(master), ...switchesOf(subscriber)], [false]);
    cluster.drained(`${master}~2`);
    cluster.run(500);
    assert.deepEqual([cluster.drained(master), ...switchesOf(subscriber)], [true, third]);
  });
});

describe('the master of a new application', () => {
  it('is another node than the Sentinel, and applications are spread over them', () => {
    const cluster = new SentinelCluster({ nodes: 5 });
    const counts = new Map<string, number>();
    for (let i = 0; i < 80; i++) {
      const master = cluster.masterAt('n1', `app${i}`);
      counts.set(master, (counts.get(master) ?? 0) + 1);
    }
    assert.deepEqual([...counts.keys()].sort(), ['n2', 'n3', 'n4', 'n5']);
    assert.ok(Math.min(...counts.values()) >= 10, JSON.stringify([...counts]));
  });

  it('is the same at Sentinels that are asked at the same time', () => {
    const cluster = new SentinelCluster();
    for (let i = 0; i < 10; i++) assert.equal(new Set(cluster.mastersAt(cluster.ids, `app${i}`)).size, 1);
  });

  it('is in the zone of the Sentinel if possible, and always in its site', () => {
    const zones = new SentinelCluster({ nodes: 4, zones: ['a', 'b', 'c', 'a'] });
    const sites = new SentinelCluster({ nodes: 4, replicas: 2, sites: ['eu', 'eu', 'us', 'us'] });
    for (let i = 0; i < 5; i++) {
      assert.equal(zones.masterAt('n1', `app${i}`), 'n4');
      assert.deepEqual(sites.mastersAt(['n1', 'n3'], `app${i}`), ['n2', 'n4']);
    }
  });

  it('is not a node that is loading, draining or of an earlier release, unless there is no other', () => {
    const cluster = new SentinelCluster();
    cluster.stopServing('n2');
    cluster.run(100);
    for (let i = 0; i < 5; i++) assert.equal(cluster.masterAt('n1', `app${i}`), 'n3');
    cluster.stopServing('n3');
    cluster.run(100);
    assert.deepEqual(cluster.mastersAt(['n1', 'n2'], 'late'), ['n1', 'n1']);
  });

  it('is forgotten after its last connection', () => {
    const cluster = new SentinelCluster();
    cluster.masterAt('n1', 'app');
    const advertised = () => [...cluster.node('n3').pubsub.names(TOPIC_NODES)].filter((t) => /app/.test(t));
    assert.equal(advertised().length, 1);
    cluster.run(12_000);
    assert.deepEqual(advertised(), []);
  });
});

describe('a change of master', () => {
  it('follows a kill within half a second, reaches only that application, and is not undone', () => {
    const { cluster, master, third, subscriber } = connected();
    const nodeRedisSubscriber = cluster.subscribe('n1', 'app', nodeRedis);
    assert.equal(cluster.masterAt(master, 'other') === master, false);
    const other = cluster.subscribe('n1', 'other', jedis);
    cluster.kill(master);
    cluster.run(500);
    assert.deepEqual([switchesOf(subscriber), other.messages], [[third], []]);
    assert.match(nodeRedisSubscriber.messages.join(), /\|\+sdown\|\$\d+\|master \S+ 127\.0\.0\.1 637\d\|$/);
    cluster.restart(master);
    cluster.run(5000);
    assert.deepEqual(
      [cluster.mastersAt(cluster.ids, 'app'), subscriber.messages],
      [[third, third, third], []],
    );
  });

  it('follows three seconds of silence, but not a pause of two', () => {
    const { cluster, master, third, subscriber } = connected();
    const resume = freeze(cluster, master);
    cluster.run(2000);
    resume();
    cluster.run(4000);
    assert.deepEqual(subscriber.messages, []);
    freeze(cluster, master);
    cluster.run(4000);
    assert.deepEqual(switchesOf(subscriber), [third]);
  });

  it('is awaited by a query, which never gets the dead node', () => {
    const { cluster, master, third } = connected();
    cluster.kill(master);
    assert.equal(cluster.masterAt('n1', 'app'), third);
  });

  it('comes at the start of a drain, unless the application abandons its commands in flight', () => {
    for (const subscription of [jedis, goRedis, nodeRedis]) {
      const { cluster, master, third } = connected(subscription);
      cluster.stopServing(master);
      cluster.run(300);
      const early = subscription === jedis ? third : master;
      assert.deepEqual(cluster.mastersAt(cluster.ids, 'app'), [early, early, early], subscription);
      cluster.drained(master);
      cluster.pump();
      assert.notEqual(cluster.masterAt(third, 'app'), master);
    }
  });

  it('does not follow the failure of the link between the Sentinel and the master', () => {
    const { cluster, master, subscriber } = connected();
    cutBetween(cluster, 'n1', master);
    cluster.run(8000);
    assert.deepEqual([cluster.masterAt('n1', 'app'), subscriber.messages], [master, []]);
  });

  it('is not announced by an isolated node, which names itself when asked and corrects that later', () => {
    const { cluster, master, third, subscriber } = connected();
    cutBetween(cluster, 'n1', master, third);
    cluster.run(8000);
    assert.deepEqual(subscriber.messages, []);
    assert.deepEqual(cluster.mastersAt(['n1', third], 'app'), ['n1', master]);
    for (const id of [master, third]) {
      cluster.heal('n1', id);
      cluster.heal(id, 'n1');
    }
    cluster.run(3000);
    assert.deepEqual(switchesOf(subscriber), ['n1', master]);
  });
});

describe('under random faults of one node at a time', () => {
  for (let seed = 1; seed <= 6; seed++) {
    it(`all Sentinels agree, and only the clients of that node move (seed ${seed})`, () => {
      const random = new Prng(seed);
      const cluster = new SentinelCluster({ nodes: 3 + (seed % 3) });
      const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!;
      const applications = [goRedis, nodeRedis, jedis].map((subscription, at) => {
        const [library, sentinel] = [`app${at}`, pick(cluster.ids)];
        const master = cluster.masterAt(sentinel, library);
        const subscriber = cluster.subscribe(sentinel, library, subscription);
        return { library, subscription, sentinel, subscriber, master, data: cluster.open(master, library) };
      });
      for (let round = 0; round < 8; round++) {
        cluster.run(1500 + random.below(2000));
        const [victim, fault] = [pick(cluster.ids), pick(['kill', 'drain', 'freeze'])];
        const label = `round ${round}: ${fault} of ${victim}`;
        const others = cluster.ids.filter((id) => id !== victim);
        if (fault === 'drain') {
          cluster.stopServing(victim);
          cluster.run(600);
          cluster.drained(victim);
          cluster.run(50);
        }
        const resume = fault === 'freeze' ? freeze(cluster, victim) : () => cluster.restart(victim);
        if (fault !== 'freeze') cluster.kill(victim);
        cluster.run(fault === 'freeze' ? 4000 : random.below(600));
        for (const application of applications) {
          const { library, master, subscription } = application;
          const [named, ...rest] = new Set(cluster.mastersAt(others, library));
          assert.deepEqual([rest, named === victim, named === master], [[], false, master !== victim], label);
          if (master !== victim) assert.deepEqual(application.subscriber.messages, [], label);
          cluster.close(application.sentinel, application.subscriber);
          cluster.close(master, application.data);
          application.master = named!;
          application.data = cluster.open(named!, library);
          application.sentinel = pick(others);
          application.subscriber = cluster.subscribe(application.sentinel, library, subscription);
        }
        resume();
        // A node that was paused may name its old master until it has read the decisions of its peers.
        if (fault === 'freeze') cluster.run(2000);
        for (const { library, master, subscriber } of applications) {
          assert.deepEqual([...new Set(cluster.mastersAt(cluster.ids, library))], [master], label);
          assert.deepEqual(subscriber.messages, [], label);
        }
      }
    });
  }
});
