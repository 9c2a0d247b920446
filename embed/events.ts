/** The events of an embedded node, and the log adapter that derives some of them from log entries. */

import type { Emitter } from '../client/events.ts';
import type { Log, LogFields, LogLevel } from '../src/ports/log.ts';

/** The events of an embedded node and their payloads. */
export interface NodeEvents {
  /** The node's storage failed, or it must be created again. It rejects all calls from now on, and shuts down. */
  failed: { readonly reason: string };
  /** A member became reachable (`live` is true) or unreachable from this node. */
  member: { readonly id: string; readonly live: boolean; readonly reason: string };
  /** A condition that needs an operator's attention. docs/operating/monitoring.md lists the alarms. */
  alarm: { readonly event: string; readonly fields: LogFields };
  /** The node has shut down and released all its resources. Emitted once. */
  closed: { readonly reason: string };
}

/** A `Log` that forwards every entry, and emits the `alarm` and `member` events. */
export class EventLog implements Log {
  readonly #log: Log;
  readonly #emitter: Emitter<NodeEvents>;

  constructor(log: Log, emitter: Emitter<NodeEvents>) {
    this.#log = log;
    this.#emitter = emitter;
  }

  write(level: LogLevel, event: string, fields: LogFields = {}): void {
    this.#log.write(level, event, fields);
    if (level === 'alarm') this.#emitLater('alarm', { event, fields });
    if (event === 'peer-live' || event === 'peer-lost') {
      const live = event === 'peer-live';
      this.#emitLater('member', {
        id: String(fields.peer),
        live,
        reason: String(fields.reason ?? ''),
      });
    }
  }

  /**
   * Emits in a microtask: the node is in the middle of an operation, and a listener may call back into it.
   */
  #emitLater<K extends keyof NodeEvents>(name: K, event: NodeEvents[K]): void {
    queueMicrotask(() => this.#emitter.emit(name, event));
  }
}
