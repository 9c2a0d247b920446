/**
 * The scripting services of commands. `src/commands/transaction-functions.ts` creates one instance per node, shared by
 * its listeners and transactions.
 */

import type { Stepwise } from '../../base/steps.ts';
import type { KeysApi, NodeApi } from '../../node/api/api.ts';
import type { ScriptEngine } from '../../ports/scripts.ts';
import type { RespValue } from '../../resp/value.ts';
import type { DenialLog } from '../acl/denial-log.ts';
import type { UserRegistry } from '../acl/user-registry.ts';
import type { SentinelMasters } from '../cluster/sentinel-masters.ts';
import type { Statistics } from '../monitoring/statistics.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { ScriptResult, ScriptRun } from './codec.ts';
import type { LibraryRegistry } from './libraries.ts';

/** The state that INFO and similar commands report. */
export interface ServerState {
  readonly node: NodeApi;
  readonly server: ServerContext;
  readonly statistics: Statistics;
  readonly users: UserRegistry;
  readonly masters: SentinelMasters;
}

export interface ScriptsContext {
  readonly engine: ScriptEngine<RespValue>;
  readonly libraries: LibraryRegistry;
  /** The ACL denials on this node, from scripts and from other commands. */
  readonly denials: DenialLog;
  /**
   * Set by the dispatcher, which is created after the node. Without it, scripts cannot query server state.
   */
  server?: ServerState;
  /** Returns 32 random bits, for the seed of a request. */
  seed(): number;
  /**
   * Runs a script on this node against the given key space.
   * @param isLong an earlier run threw `WouldBlock`
   */
  run(data: KeysApi, run: ScriptRun, isLong: boolean): Stepwise<ScriptResult>;
}
