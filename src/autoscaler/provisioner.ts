/**
 * The interface through which the autoscaler creates and deletes nodes. It is implemented for local processes
 * (`dure dev --autoscale`) and for a Kubernetes StatefulSet.
 *
 * A provisioner manages instances (processes, pods), not members. A new instance joins the cluster by itself.
 * The autoscaler must delete an instance only after its node has left.
 */

/** A process or pod that runs a current, future or former member. */
export interface Instance {
  /** The node ID. */
  readonly id: string;
  /** Whether it can be deleted without first deleting another instance. */
  readonly removable: boolean;
}

/**
 * All methods are idempotent, so they can be retried after a crash or an error. They throw errors with
 * messages for the operator.
 */
export interface Provisioner {
  /** Display name, such as `StatefulSet shop/dure`. */
  readonly name: string;
  /** Returns all existing and requested instances, oldest first. */
  list(): Promise<readonly Instance[]>;
  /**
   * Ensures that there is one instance more than in `instances`, and returns its node ID. Resolves once the
   * instance has been requested, not when it is running.
   */
  add(instances: readonly Instance[]): Promise<string>;
  /** Deletes an instance whose node is no longer a member. */
  remove(id: string): Promise<void>;
}
