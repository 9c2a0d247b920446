/**
 * A typed event emitter for clients and embedded nodes. A listener that throws affects neither the client nor
 * other listeners.
 */

/** The events of a client and their payloads. `node` is always `host:port`. */
export interface ClientEvents {
  /** A connection to a node is ready. */
  connected: { readonly node: string };
  /** A connection to a node was lost, or closed by the client after a timeout. */
  disconnected: { readonly node: string; readonly reason: string };
  /** The slot map was first fetched or has changed. `nodes` lists the nodes that serve at least one slot. */
  topology: { readonly nodes: readonly string[] };
  /**
   * A call will be retried after `delayMs`. `attempt` is the number of the coming attempt: 2 for the first
   * retry.
   */
  retry: { readonly attempt: number; readonly code: string; readonly node: string; readonly delayMs: number };
}

export type Listener<E> = (event: E) => void;

export class Emitter<Events = ClientEvents> {
  readonly #listeners: Map<keyof Events, Set<Listener<never>>> = new Map();

  /** Adds a listener and returns a function that removes it. */
  on<K extends keyof Events>(name: K, listener: Listener<Events[K]>): () => void {
    const listeners = this.#listeners.get(name) ?? new Set();
    this.#listeners.set(name, listeners);
    listeners.add(listener);
    return () => listeners.delete(listener);
  }

  has(name: keyof Events): boolean {
    return (this.#listeners.get(name)?.size ?? 0) > 0;
  }

  emit<K extends keyof Events>(name: K, event: Events[K]): void {
    for (const listener of this.#listeners.get(name) ?? [])
      runCallback(() => (listener as Listener<Events[K]>)(event));
  }
}

/** Runs an application's callback. An exception is rethrown in a microtask, as an uncaught one. */
export function runCallback(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
