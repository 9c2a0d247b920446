/** Checks that each supported command has the keywords that COMMAND DOCS of Redis 8 and Valkey 9 lists for it. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FakeNode } from '../support/fake-node.ts';
import { fakeServer } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';

/** The options of Redis 8.6 and 8.8. */
const laterOptions = /^(xadd IDMP(AUTO)?|z(inter|union)(store)? COUNT)$/;

for (const name of ['redis-8', 'valkey-server'] as const) {
  it(`commands have the keywords of ${name}`, { skip: skipWithout(name) }, async (t) => {
    const server = await RedisServer.start([], name);
    const client = new RedisClient(server.port);
    t.after(async () => {
      client.end();
      await server.end();
    });
    const missing: string[] = [];
    let compared = 0;
    for (const { fullName, spec } of fakeServer(new FakeNode()).dispatcher.context.table.all) {
      if (spec.refusal !== undefined || spec.subcommands !== undefined) continue;
      const own = new Set(spec.syntax.match(/[A-Z][A-Z\d_-]*/g));
      const docs = show(await client.ask(['COMMAND', 'DOCS', fullName]));
      for (const [, keyword] of docs.matchAll(/"token"\W+([A-Z][A-Z\d_-]*)"/g)) {
        compared++;
        if (!own.has(keyword!)) missing.push(`${fullName} ${keyword}`);
      }
    }
    assert.deepEqual(
      missing.filter((option) => !laterOptions.test(option)),
      [],
    );
    assert.ok(compared > 300, `${compared} keywords were compared`);
  });
}
