/** `dure dev --delay` also delays the snapshot requests of backups, which do not use the links between nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FaultInjectingTransport } from '../../../src/adapters/net/link-faults.ts';
import type { TcpTransport } from '../../../src/adapters/net/tcp-transport.ts';
import { delaySnapshots } from '../../../src/main/dev/snapshot-delay.ts';
import type { Node } from '../../../src/node/node.ts';
import { pumpedMember } from '../../support/pumped-cluster.ts';

const members = ['b', 'a', 'a', 'c'].map((site, at) => ({ ...pumpedMember(`n${at + 1}`), site }));

describe('a snapshot request under a delay between sites', () => {
  for (const { id, site } of members) {
    const delayMs = site === 'a' ? 0 : 150;
    it(`takes ${delayMs} ms each way at ${id} in site ${site}`, (t) => {
      t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
      const links = new FaultInjectingTransport({} as TcpTransport, id);
      links.setSites(members);
      links.set({ isCut: false, delayMs: 0, interSite: { isCut: false, delayMs: 150 } });
      let now = 0;
      const events: unknown[] = [];
      const node: Pick<Node, 'snapshotRequest'> = {
        snapshotRequest(_id, request, done) {
          events.push(now);
          done(undefined, request);
        },
      };
      delaySnapshots(node, links);
      const request = Uint8Array.of(7);
      node.snapshotRequest(id, request, (_error, reply) => events.push(now, reply?.[0]));
      request.fill(0);
      for (now = 10; now <= 400; now += 10) t.mock.timers.tick(10);
      assert.deepEqual(events, [delayMs, 2 * delayMs, 7]);
    });
  }
});
