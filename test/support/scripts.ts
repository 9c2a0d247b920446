/** The script context and update functions of test nodes. All nodes share one Lua state. */

import { LuaScripts } from '../../src/adapters/lua/scripts.ts';
import { Prng } from '../../src/base/prng.ts';
import type { ScriptsContext } from '../../src/commands/scripting/scripts-context.ts';
import { REDIS_VERSION } from '../../src/commands/server/versions.ts';
import { scriptsContext, transactionFunctionsOf } from '../../src/commands/transaction-functions.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import { SCRIPT_LIMITS_DEFAULT } from '../../src/ports/scripts.ts';
import { withShortUpdates } from './short-updates.ts';

export const SCRIPTS: ScriptsContext = scriptsContext(
  new LuaScripts({ ...SCRIPT_LIMITS_DEFAULT, timeMs: 500 }, REDIS_VERSION, LOG_SILENT),
  new Prng(1),
);
/** For `NodeOptions.updates`. */
export const OPERATIONS: ReturnType<typeof transactionFunctionsOf> = withShortUpdates(
  transactionFunctionsOf(SCRIPTS),
);
