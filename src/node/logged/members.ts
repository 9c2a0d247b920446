/** This node's members of groups. They are loaded at startup, added and retired with each epoch, and told of a loss of data. */

import { isLost } from '../../log/lost-disks.ts';
import type { Lane } from '../cluster/sites/lane.ts';
import type { Environment } from './environment.ts';
import { GroupMember } from './group-member.ts';
import type { Incompleteness } from './replica/completion.ts';
import type { GroupReplica } from './replica/group-replica.ts';
import { deleteUnusedRecords } from './replica/log-store.ts';

export class Members {
  readonly #environment: Environment;
  readonly #byGroupId: Map<number, GroupMember> = new Map();
  #isLoaded = false;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  get(groupId: number): GroupMember | undefined {
    return this.#byGroupId.get(groupId);
  }

  values(): MapIterator<GroupMember> {
    return this.#byGroupId.values();
  }

  get replicas(): readonly GroupReplica[] {
    return [...this.values()].map(({ replica }) => replica);
  }

  /** Returns this node's replica of the group that owns a slot, if this node is a member of that group. */
  replicaOfSlot(lane: Pick<Lane, 'plans'>, slot: number): GroupReplica | undefined {
    return this.get(this.#environment.layout.ownerOf(lane.plans.of(slot))?.id ?? 0)?.replica;
  }

  /** Reads the logs. A damaged log is a loss of data, so call it before the node checks its disk for one. */
  load(): void {
    const { context, fallbacks } = this.#environment;
    this.#isLoaded = true;
    this.#addMissing(false);
    fallbacks.load();
    if (this.replicas.some(({ wasDamaged }) => wasDamaged)) context.replica.isMetadataIntact = false;
  }

  /**
   * Call it once the node's identity is loaded. The previous process may have recorded a loss of data, and ended before it had
   * marked each log. A replica with such a log must not vote, because it may have forgotten entries that it had acknowledged.
   */
  start(): void {
    const { identity, readiness } = this.#environment.context;
    for (const replica of this.replicas) {
      const isMissing = !replica.isStored && readiness.reason === 'lost';
      if (replica.storedGeneration !== identity.opened.generation || replica.wasDamaged || isMissing)
        replica.lostData(false);
    }
    this.updateDoubt();
    this.#deleteUnusedRecords();
    this.scheduleAll();
  }

  /** @param isOnlyTail a power cut has taken the last writes, and nothing else */
  lostData(isOnlyTail: boolean): void {
    // During a membership change, the last writes may have been rows that were copied from a peer. No log would send those
    // again, so the replica must compare all its rows, as after any other loss.
    const { phase } = this.#environment.context.topology;
    for (const replica of this.replicas) replica.lostData(isOnlyTail && phase === 'steady');
    this.updateDoubt();
    this.#deleteUnusedRecords();
    this.scheduleAll();
  }

  get isAnyRecovering(): boolean {
    return this.replicas.some(({ log }) => log.isRecovering);
  }

  /**
   * Tells `PartitionReadiness` which partitions are in doubt: those whose replica has lost its disk, and is still polling the other
   * members. Call it at once when a recovery begins, and periodically.
   */
  updateDoubt(): void {
    const { readiness } = this.#environment.context;
    if (readiness.lossId === undefined && !readiness.isAnyInDoubt) return;
    const inDoubt = this.replicas.filter(
      ({ log, diskState }) => log.role === 'recovering' && isLost(diskState),
    );
    readiness.setInDoubt(new Set(inDoubt.flatMap(({ group }) => [...group.partitions])));
  }

  /** Marks all replicas incomplete. The marks are stored with the open write batch. */
  markIncomplete(cause: Incompleteness = 'lacks-entries'): void {
    for (const replica of this.replicas) {
      replica.markIncomplete(cause);
      replica.save();
    }
  }

  /** Retires the members whose groups the new layout lacks, and adds those of this node's new groups. */
  followLayout(): void {
    const { size } = this.#byGroupId;
    for (const [id, member] of this.#byGroupId) {
      const group = this.#environment.layout.groups.get(id);
      if (group !== undefined) member.replica.setGroup(group);
      else if (this.#byGroupId.delete(id)) member.retire();
    }
    const isAnyRetired = this.#byGroupId.size < size;
    if (this.#isLoaded) this.#addMissing(true);
    this.updateDoubt();
    if (isAnyRetired) this.#deleteUnusedRecords();
  }

  scheduleAll(): void {
    for (const member of this.values()) member.schedule();
  }

  #addMissing(isNew: boolean): void {
    const { layout, context } = this.#environment;
    for (const group of layout.groups.values()) {
      if (!group.members.includes(context.self) || this.#byGroupId.has(group.id)) continue;
      const member = new GroupMember(this.#environment, group, isNew);
      this.#byGroupId.set(group.id, member);
      const { reason, lossId } = context.readiness;
      if (isNew && (reason === 'lost' || lossId !== undefined)) member.replica.lostData(false);
    }
  }

  #deleteUnusedRecords(): void {
    const { storage, context } = this.#environment;
    deleteUnusedRecords(storage, context.replica, (id, key) => this.get(id)?.replica.uses(key) === true);
  }
}
