/**
 * A lane: everything that runs key requests among one set of nodes, with its own plans. A cluster
 * without sites has one. See "Two lanes" in docs/internals/sites.md.
 */

import type { Policies } from './cluster/policies/policy-table.ts';
import type { MutableContext } from './make-context.ts';
import { Requests } from './requests/requests.ts';
import type { UpdateTable } from './requests/updates.ts';
import { KeyspaceRequests } from './services/keyspace/keyspace-requests.ts';
import type { LocalScans } from './services/keyspace/local-scans.ts';

export interface LaneDependencies {
  readonly policies: Policies;
  readonly updates: UpdateTable;
  readonly scans: LocalScans;
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
  /** Like `wake`, unless the iteration's messages are about to be sent. */
  readonly wakeToSend: () => void;
}

export class Lane {
  readonly context: MutableContext;
  readonly requests: Requests;
  readonly keyspace: KeyspaceRequests;

  constructor(context: MutableContext, deps: LaneDependencies) {
    const { policies, updates, scans, wake } = deps;
    this.context = context;
    this.requests = new Requests(context, policies, updates, wake);
    this.keyspace = new KeyspaceRequests(context, policies, this.requests, scans);
  }
}
