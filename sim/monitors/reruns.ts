/** An oracle for scripts that log the time: every run of a request at one node must see the same one. */

import { assert } from '../../src/base/assert.ts';
import type { PreparedTransaction, TransactionFunction } from '../../src/node/api/api.ts';
import type { Log } from '../../src/ports/log.ts';

/** Lua code that submits a script to this oracle. */
export const LOG_TIME = "redis.log(redis.LOG_WARNING, unpack(redis.call('TIME')))";

/** What the request that is running has logged first. */
let running: { logged?: string } | undefined;

/** The log of the scripts. */
export const RERUN_LOG: Log = {
  write(_level, _event, fields) {
    if (running === undefined) return;
    const logged = JSON.stringify(fields);
    running.logged ??= logged;
    assert(running.logged === logged, 'a script sees the same time in each run');
  },
};

export function withRerunCheck(script: TransactionFunction): TransactionFunction {
  const prepare: TransactionFunction['prepare'] = (args, key): PreparedTransaction => {
    const prepared = script.prepare!(args, key);
    const request = {};
    return {
      ...prepared,
      run(view) {
        running = request;
        try {
          return prepared.run(view);
        } finally {
          running = undefined;
        }
      },
    };
  };
  return { ...script, prepare };
}
