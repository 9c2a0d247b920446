/**
 * Chooses the master of each application, and keeps it for as long as that member serves.
 *
 * Any member could be the master. But go-redis and node-redis resend their commands in flight whenever a Sentinel names
 * another one, which applies those commands twice. So all Sentinels must name the same member, and go on naming it when
 * other members fail or return. The first Sentinel that an application asks decides. Every node to which the application
 * is connected advertises that decision (`sentinel-assignments.ts`), so it outlives any one of them, and ends with the
 * application's last connection. See docs/internals/sentinel.md.
 */

import { crc32Text } from '../../base/crc32.ts';
import type { MemberView, NodeApi } from '../../node/api/api.ts';
import { machineOf } from '../../ring/machines.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { Session } from '../session/session.ts';
import { Advertisement } from './advertisement.ts';
import {
  type Assignment,
  advertisedAssignments,
  supersedes,
  type Traits,
  topicOf,
} from './sentinel-assignments.ts';
import { abandonsCommands, announceSwitch, sentinelApplicationOf } from './sentinel-events.ts';
import { SentinelMembers, type SentinelView } from './sentinel-members.ts';

/** How often `SentinelMasters.tick` should be called, in milliseconds. */
export const SENTINEL_TICK_MS = 50;
/** How often the connections are compared with the assignments of other nodes, in milliseconds. */
const sweepMs = 1000;
/** How long an application is remembered after its last connection, in milliseconds. */
const idleMs = 10_000;

/** This node's record of an application. */
interface Application {
  readonly name: string;
  held: { readonly assignment: Assignment; readonly advertisement: Advertisement } | undefined;
  /** True once `held` has been compared with what the peers had advertised when they confirmed it. */
  isAgreed: boolean;
  traits: Traits;
  /** The member that this node has last named or announced to the application. */
  named: MemberView | undefined;
  /** Monotonic time at which the application was last connected. */
  seenAt: number;
}

/** The master, or undefined if no member can serve, or `pending` if the answer will be known shortly. */
export type MasterAnswer = MemberView | undefined | 'pending';

export class SentinelMasters {
  readonly members: SentinelMembers;
  readonly #node: NodeApi;
  /** The id of this node's machine. */
  readonly #self: string;
  readonly #server: Pick<ServerContext, 'sessions'>;
  readonly #applications: Map<string, Application> = new Map();
  #sweepAt = 0;
  /** The assignments of all nodes. They are read at most once for each query or tick. */
  #advertised: ReadonlyMap<string, Assignment> | undefined = undefined;

  constructor(node: NodeApi, server: Pick<ServerContext, 'sessions'>) {
    this.#node = node;
    this.#self = machineOf(node.id);
    this.#server = server;
    this.members = new SentinelMembers(node);
  }

  /** Returns the master to name to the application of a connection. */
  masterFor(session: Session, usesReplicas = false): MasterAnswer {
    this.#advertised = undefined;
    const view = this.members.view();
    const application = this.#applicationNamed(sentinelApplicationOf(session));
    if (usesReplicas) application.traits = { ...application.traits, usesReplicas };
    // Without an assignment, this node names itself: it still serves the keys whose policy needs no other node.
    const self = view.stateOf(this.#self) === 'lost' ? undefined : view.members.get(this.#self);
    const master = this.#resolve(application, view) ?? self;
    this.#name(application, master);
    return master;
  }

  /** Returns the master of a connection's application, if that application takes this node for a replica. */
  masterOfReplica(session: Session): MemberView | undefined {
    const assignment = advertisedAssignments(this.#node).get(sentinelApplicationOf(session));
    if (assignment?.usesReplicas !== true || assignment.master === this.#self) return undefined;
    const view = this.members.view();
    return view.stateOf(assignment.master) === 'lost' ? undefined : view.members.get(assignment.master);
  }

  /** True if this node is the master of any application. */
  get isMaster(): boolean {
    return [...advertisedAssignments(this.#node).values()].some(({ master }) => master === this.#self);
  }

  tick(): void {
    this.#advertised = undefined;
    this.members.observe();
    if (this.#node.monotonic() >= this.#sweepAt) this.#sweep();
    if (this.#applications.size === 0) return;
    const view = this.members.view();
    for (const application of this.#applications.values())
      this.#name(application, this.#resolve(application, view));
  }

  get #assignments(): ReadonlyMap<string, Assignment> {
    this.#advertised ??= advertisedAssignments(this.#node);
    return this.#advertised;
  }

  /** Adopts the assignments of connected applications, and forgets the applications that have left. */
  #sweep(): void {
    const now = this.#node.monotonic();
    this.#sweepAt = now + sweepMs;
    if (this.#assignments.size + this.#applications.size === 0) return;
    for (const session of this.#server.sessions()) {
      const name = sentinelApplicationOf(session);
      if (!this.#assignments.has(name) && !this.#applications.has(name)) continue;
      const application = this.#applicationNamed(name);
      if (abandonsCommands(session)) application.traits = { ...application.traits, abandonsCommands: true };
    }
    for (const application of this.#applications.values()) {
      if (now - application.seenAt < idleMs) this.#adopt(application);
      else {
        application.held?.advertisement.withdraw();
        this.#applications.delete(application.name);
      }
    }
  }

  #applicationNamed(name: string): Application {
    const application = this.#applications.get(name) ?? {
      name,
      held: undefined,
      isAgreed: false,
      traits: { abandonsCommands: false, usesReplicas: false },
      named: undefined,
      seenAt: 0,
    };
    this.#applications.set(name, application);
    application.seenAt = this.#node.monotonic();
    return application;
  }

  /** Advances the choice of a master as far as is possible now. Returns undefined if no member can be assigned. */
  #resolve(application: Application, view: SentinelView): MasterAnswer {
    const { held } = application;
    if (held === undefined) return this.#replace(application, view);
    if (!held.advertisement.isConfirmed) return 'pending';
    // Of two Sentinels that decide at the same time, each knows the other's decision once its own is confirmed.
    if (!application.isAgreed && this.#adopt(application)) return this.#resolve(application, view);
    application.isAgreed = true;
    const { assignment } = held;
    const state = view.stateOf(assignment.master);
    if (state === 'doubtful') return 'pending';
    if (state === 'lost') return this.#replace(application, view);
    // An application that moves while its master still serves loses no connection that is in use.
    const mayMove = state === 'retiring' && !application.traits.abandonsCommands;
    const moved = mayMove ? this.#replace(application, view) : undefined;
    if (moved !== undefined) return moved;
    if (covers(assignment, application.traits)) return view.members.get(assignment.master);
    if (!this.#adopt(application)) this.#assign(application, assignment.master);
    return this.#resolve(application, view);
  }

  /** Takes over another node's decision, or else chooses a master. */
  #replace(application: Application, view: SentinelView): MasterAnswer {
    if (this.#adopt(application)) return this.#resolve(application, view);
    if (view.isolation !== 'no') return view.isolation === 'perhaps' ? 'pending' : undefined;
    const master = this.#choose(application, view);
    if (master === undefined) return undefined;
    this.#assign(application, master.id);
    return this.#resolve(application, view);
  }

  /**
   * Prefers the member that the application already uses. This node comes last: a client learns of a silent master only
   * from a Sentinel, so the two should not fail together. The others are ordered by zone, and then by rendezvous hashing,
   * which spreads the applications over them.
   */
  #choose({ name, named }: Application, { candidates, members }: SentinelView): MemberView | undefined {
    const self = members.get(this.#self);
    const rankOf = (member: MemberView): number => {
      if (member.id === named?.id) return -1;
      const tier = member.id === self?.id ? 2 : member.zone === self?.zone ? 0 : 1;
      // A checksum alone is linear, so its order would depend on few bits of the application's name.
      return tier * 2 ** 32 + (Math.imul(crc32Text(`${member.id} ${name}`), 0x9e3779b1) >>> 0);
    };
    return candidates.toSorted((a, b) => rankOf(a) - rankOf(b))[0];
  }

  /** Adopts the advertised assignment if it supersedes the one held, and returns true if it did. */
  #adopt(application: Application): boolean {
    const advertised = this.#assignments.get(application.name);
    const held = application.held?.assignment;
    if (advertised === undefined || (held !== undefined && !supersedes(advertised, held))) return false;
    application.traits = {
      abandonsCommands: application.traits.abandonsCommands || advertised.abandonsCommands,
      usesReplicas: application.traits.usesReplicas || advertised.usesReplicas,
    };
    this.#hold(application, advertised);
    return true;
  }

  #assign(application: Application, master: string): void {
    const generation = (application.held?.assignment.generation ?? 0) + 1;
    const time = Math.round(this.#node.wall());
    this.#hold(application, {
      application: application.name,
      master,
      generation,
      time,
      ...application.traits,
    });
  }

  #hold(application: Application, assignment: Assignment): void {
    application.held?.advertisement.withdraw();
    application.held = { assignment, advertisement: new Advertisement(this.#node, topicOf(assignment)) };
    application.isAgreed = false;
  }

  /** Records the master, and notifies the application's subscribers if it has changed. */
  #name(application: Application, master: MasterAnswer): void {
    if (master === undefined || master === 'pending') return;
    const { named, name } = application;
    application.named = master;
    if (named !== undefined && named.id !== master.id)
      announceSwitch(this.#server.sessions(), name, this.#node.clusterName, named, master);
  }
}

/** Returns true if an assignment records all the traits. */
function covers(assignment: Assignment, { abandonsCommands, usesReplicas }: Traits): boolean {
  return (assignment.abandonsCommands || !abandonsCommands) && (assignment.usesReplicas || !usesReplicas);
}
