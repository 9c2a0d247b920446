/**
 * Ends a test process whose tests are done but which something still keeps alive: `node --test` would wait for it for
 * ever. `npm test` loads this file into each test process.
 */

import { after } from 'node:test';

const patienceMs = 20_000;

after(() => {
  setTimeout(() => {
    const open = process.getActiveResourcesInfo().join(', ');
    console.log(`the tests were done ${patienceMs / 1000} s ago; ended in spite of what is open: ${open}`);
    process.exit();
  }, patienceMs).unref();
});

// Node.js 24 can spin for ever in `Environment::CleanupHandles` after the event loop has drained, when no timer can fire.
// `process.exit` skips that teardown. The listener is added late, so that all others run before it.
process.once('beforeExit', () => process.on('exit', () => process.exit()));
