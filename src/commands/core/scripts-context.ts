/**
 * What commands need for scripts. `src/commands/operations.ts` makes it, once for a node: its doors and its programs share it.
 */

import type { KeysApi, NodeApi } from '../../node/api/api.ts';
import type { ScriptEngine } from '../../ports/scripts.ts';
import type { RespValue } from '../../resp/value.ts';
import type { DenialLog } from '../acl/denial-log.ts';
import type { UserBook } from '../acl/user-registry.ts';
import type { Statistics } from '../monitoring/statistics.ts';
import type { ScriptResult, ScriptRun } from '../scripting/codec.ts';
import type { LibraryBook } from '../scripting/libraries.ts';
import type { ServerFacts } from './server-context.ts';

/** The state that INFO and similar commands report. */
export interface ServerState {
  readonly node: NodeApi;
  readonly facts: ServerFacts;
  readonly statistics: Statistics;
  readonly users: UserBook;
}

export interface ScriptsContext {
  readonly engine: ScriptEngine<RespValue>;
  readonly libraries: LibraryBook;
  /** What users were refused here, in scripts and elsewhere. */
  readonly denials: DenialLog;
  /** Set by the dispatcher, which is created after the node. Without it scripts cannot ask about the server. */
  server?: ServerState;
  /** 32 bits by chance, for `math.random`. */
  seed(): number;
  /** Runs a script here, on these keys. */
  run(data: KeysApi, run: ScriptRun): ScriptResult;
}
