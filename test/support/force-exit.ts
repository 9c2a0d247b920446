/**
 * Ends a test process whose tests are done but which still has open handles, since `node --test` would wait for it
 * forever. `npm test` loads this file into each test process.
 */

import { after } from 'node:test';

const graceMs = 20_000;

after(() => {
  setTimeout(() => {
    const open = process.getActiveResourcesInfo().join(', ');
    console.log(`the tests ended ${graceMs / 1000} s ago; exiting despite open handles: ${open}`);
    process.exit();
  }, graceMs).unref();
});

// Node.js 24 can spin for ever in `Environment::CleanupHandles` after the event loop has drained, when no timer can fire.
// `process.exit` skips that teardown. The listener is added late, so that all others run before it.
process.once('beforeExit', () => process.on('exit', () => process.exit()));
