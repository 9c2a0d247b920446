/**
 * The node's entry point for the cluster state: its id, version, policies, users, function libraries and settings. See
 * docs/internals/cluster-state.md.
 *
 * - `affiliation.ts` admits only peers of this node's cluster, and `founding.ts` decides when a cluster gets its first state.
 * - `state-changes.ts` gets changes chosen, `state-sync.ts` spreads them, and `state-store.ts` stores them.
 * - `state-upkeep.ts` makes the changes that no client requests, such as those of `configured-settings.ts`.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { PROTOCOL_VERSION_MIN } from '../../../wire/frame.ts';
import { FAMILY_STATE } from '../../../wire/messages.ts';
import type { MetadataUpdate, PolicyDone } from '../../api/api.ts';
import type { ClusterView, Stranger } from '../../api/cluster.ts';
import type { NodeOptions, NodePorts } from '../../api/options.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { FormerRules } from '../former-rules/former-rules.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import { Affiliation, FOUNDERS_ENTRY } from './affiliation.ts';
import { type ClusterState, type Entries, isSameValue } from './cluster-state.ts';
import { ConfiguredSettings } from './configured-settings.ts';
import { Founding } from './founding.ts';
import { notChanged, StateChanges } from './state-changes.ts';
import { StateStore } from './state-store.ts';
import { StateSync } from './state-sync.ts';
import { StateUpkeep } from './state-upkeep.ts';

/** How long a starting node waits for a live peer, for the reports of live peers, and for a state that is on its way. */
const catchUpMs = { peer: 1000, reports: 3000, state: 10_000 } as const;
/** How long a client may take to send one command to every node. */
const claimMs = 10_000;

export interface StateHost {
  /** Called with the entries in force, whenever they or `hasState` change. */
  entriesChanged(entries: Entries): void;
  /** Changes an entry of `configured-settings.ts`. */
  changeSetting(entry: ByteString, value: Uint8Array, done: PolicyDone): void;
}

export class StateHandler implements FamilyHandler, ClusterView {
  readonly family: number = FAMILY_STATE;
  readonly affiliation: Affiliation;
  readonly former: FormerRules;
  readonly store: StateStore;
  /** True if this process has installed the first state of a new cluster, as opposed to an upgraded one. */
  hasSeenFounding = false;
  readonly sync: StateSync;
  /** Those of the state, or the provisional ones until there is a state. */
  entries: Entries;
  readonly #context: AgreementContext;
  readonly #agreement: Agreement;
  readonly #host: StateHost;
  readonly #wake: () => void;
  readonly #settings: ConfiguredSettings;
  readonly #founding: Founding;
  readonly #changes: StateChanges;
  readonly #upkeep: StateUpkeep;
  #isOpen = false;
  #catchUp: { readonly done: () => void; readonly beganAt: number } | undefined = undefined;
  /** When another node changed each entry, until `claimChange` takes it. */
  readonly #unclaimed: Map<ByteString, number> = new Map();
  /** The differing settings that were logged last. */
  #differingLogged = '';

  /** @throws CodedError if storage cannot be read */
  constructor(
    context: AgreementContext,
    options: NodeOptions,
    ports: NodePorts,
    agreement: Agreement,
    host: StateHost,
  ) {
    const { storage, random, transport, eventLoop } = ports;
    this.#context = context;
    this.#agreement = agreement;
    this.#host = host;
    this.#wake = () => eventLoop.wake();
    const store = new StateStore(context, storage, () => {
      sync.reportToAll();
      this.#wake();
    });
    const former = new FormerRules(context, () => this.#putInForce());
    const affiliation = new Affiliation(context, storage, store, options.clusterId, {
      disconnect: (peer, reason) => transport.disconnect?.(peer, reason),
      affiliated: () => {
        if (affiliation.isUnnamed) former.phase = 'awaited';
        this.#putInForce();
      },
    });
    const settings = new ConfiguredSettings(context, options, storage, (link) => sync.greetingOf(link));
    const install = (state: ClusterState): void => this.#install(state);
    const sync: StateSync = new StateSync(context, {
      store,
      agreement,
      former,
      settings: { settings: settings.own, stated: settings.stated },
      install,
    });
    const founding = new Founding(context, { sync, affiliation, former, settings, random });
    const changes = new StateChanges(context, { store, sync, agreement, founding, random });
    const { changeSetting } = host;
    this.#upkeep = new StateUpkeep(context, {
      store,
      sync,
      changes,
      agreement,
      founding,
      settings,
      changeSetting,
    });
    this.store = store;
    this.former = former;
    this.affiliation = affiliation;
    this.sync = sync;
    this.#settings = settings;
    this.#founding = founding;
    this.#changes = changes;
    if (affiliation.isUnnamed) former.load(storage, affiliation.isFormerDirectory);
    this.entries = store.state?.entries ?? founding.provisionalEntries();
  }

  // `ClusterView`.

  get id(): string | undefined {
    return this.affiliation.clusterId;
  }

  get version(): number {
    return this.store.state?.version ?? PROTOCOL_VERSION_MIN;
  }

  get revision(): number {
    return this.store.revision;
  }

  get hasState(): boolean {
    return this.store.state !== undefined || this.former.phase === 'known';
  }

  get waitsFor(): readonly NodeId[] {
    return this.store.state === undefined ? this.#founding.waitsFor : [];
  }

  get strangers(): readonly Stranger[] {
    return this.affiliation.strangers;
  }

  get differingSettings(): readonly string[] {
    return this.#settings.differingNames(this.entries);
  }

  // Start and stop.

  /** Call it after the votes are loaded, and before the disk check starts. */
  start(): void {
    this.affiliation.start();
    this.#settings.start();
    if (this.store.isDamaged || this.former.phase === 'awaited') {
      const meaning =
        'this node has no readable copy of the users and policies: it serves nobody until a member has sent them';
      this.#context.log.write(this.store.isDamaged ? 'alarm' : 'warn', 'cluster-state-missing', { meaning });
    }
    if (this.store.isDamaged) this.#agreement.votes.forget();
    else if (!this.hasState) this.#agreement.votes.markLost();
  }

  /** Sets whether this node takes part in changes. */
  setOpen(isOpen: boolean): void {
    if (isOpen === this.#isOpen) return;
    this.#isOpen = isOpen;
    if (isOpen) this.sync.open();
    this.#wake();
  }

  stop(): void {
    this.#isOpen = false;
    this.#changes.stop();
  }

  /**
   * Calls `done` once this node has the state of the live members, or cannot get it soon. Otherwise the changes that it missed while
   * it was down would not apply to its first clients.
   */
  catchUp(done: () => void): void {
    this.#catchUp = { done, beganAt: this.#context.now() };
    this.#checkCatchUp(this.#context.now());
  }

  get isCatchingUp(): boolean {
    return this.#catchUp !== undefined;
  }

  #checkCatchUp(now: number): void {
    if (this.#catchUp === undefined || now - this.#catchUp.beganAt < this.#catchUpWaitMs()) return;
    const { done } = this.#catchUp;
    this.#catchUp = undefined;
    done();
  }

  #catchUpWaitMs(): number {
    const links = [...this.#context.links.all()];
    const live = links.filter((link) => link.live);
    if (this.sync.isBehind || (!this.hasState && live.length === links.length)) return catchUpMs.state;
    if (!live.every((link) => this.sync.hasHeard(link))) return catchUpMs.reports;
    return this.hasState && (live.length > 0 || links.length === 0) ? 0 : catchUpMs.peer;
  }

  // Changes.

  /** See `NodeApi.changeMetadata`. */
  change(update: MetadataUpdate, done: PolicyDone): void {
    if (!this.#isOpen || !this.hasState) {
      done(notChanged('unavailable', 'this node is starting or stopping'), undefined);
      return;
    }
    let names: readonly ByteString[] = [];
    const recorded: MetadataUpdate = (entries) => {
      const changes = update(entries);
      names = [...changes.keys()];
      return changes;
    };
    this.#changes.submit(recorded, (error, change) => {
      for (const name of names) this.#unclaimed.delete(name);
      done(error, change);
    });
    this.#wake();
  }

  /** See `NodeApi.claimMetadataChange`. */
  claimChange(name: ByteString): boolean {
    const changedAt = this.#unclaimed.get(name) ?? Number.NEGATIVE_INFINITY;
    this.#unclaimed.delete(name);
    return this.#context.now() - changedAt < claimMs;
  }

  /** True if this node has every decree from before its epoch, and knows of no later one. */
  get isCaughtUp(): boolean {
    const { topology, links } = this.#context;
    const { store, sync } = this;
    if (sync.isBehind || (store.state?.epoch ?? 0) > topology.epoch) return false;
    if (store.revision >= topology.revision) return true;
    // If no member has those decrees, their disks are lost, and the cluster goes on with what is left. A report from before the epoch
    // does not show that, since its sender may have received a decree afterwards.
    return [...links.all()].every((link) => (sync.reportOf(link)?.topologyEpoch ?? 0) >= topology.epoch);
  }

  #install(state: ClusterState): void {
    const { log, now } = this.#context;
    const { id, entries: before } = this;
    if (id !== undefined && id !== state.clusterId)
      throw new CodedError('protocol', 'none', `the state of cluster ${state.clusterId} in cluster ${id}`);
    const isFirst = this.store.state === undefined;
    this.store.set(state);
    this.hasSeenFounding ||= state.revision === 1 && !state.entries.has(FOUNDERS_ENTRY);
    if (state.confirmed.includes(this.#agreement.votes.run)) this.#agreement.votes.confirm();
    log.write(isFirst ? 'info' : 'debug', isFirst ? 'cluster-known' : 'state-changed', {
      cluster: state.clusterId,
      revision: state.revision,
    });
    if (isFirst) {
      this.former.discard();
      this.affiliation.checkPeersAgain();
    } else {
      for (const [name, changedAt] of this.#unclaimed)
        if (now() - changedAt >= claimMs) this.#unclaimed.delete(name);
      for (const name of [...before.keys(), ...state.entries.keys()])
        if (!isSameValue(before.get(name), state.entries.get(name))) this.#unclaimed.set(name, now());
    }
    this.#putInForce();
    this.sync.reportToAll();
  }

  #putInForce(): void {
    this.entries = this.store.state?.entries ?? this.#founding.provisionalEntries();
    this.#host.entriesChanged(this.entries);
    this.#wake();
  }

  // Inputs.

  /** True if no change is in progress. */
  get isQuiet(): boolean {
    return this.#changes.isQuiet && this.#catchUp === undefined;
  }

  tick(now: number): void {
    this.affiliation.tick(now);
    this.store.tick(now);
    this.sync.tick(now);
    if (this.#isOpen) this.#upkeep.checkSettings(now);
    this.#logDifferingSettings();
    this.endIteration();
  }

  #logDifferingSettings(): void {
    const settings = this.differingSettings.join(', ');
    if (settings === this.#differingLogged) return;
    this.#differingLogged = settings;
    const meaning =
      "the cluster's values apply until most members have restarted with the new ones, no file has others, and all are up";
    if (settings !== '') this.#context.log.write('warn', 'setting-differs', { settings, meaning });
  }

  endIteration(): void {
    const now = this.#context.now();
    if (this.#isOpen) this.#upkeep.advance(now);
    this.#changes.advance(now);
    this.#checkCatchUp(now);
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    this.sync.message(link, type, reader);
    this.#wake();
  }

  livenessChanged(link: Link): void {
    if (link.live) this.sync.greet(link);
  }

  topologyChanged(): void {
    this.sync.reportToAll();
  }

  peerRestarted(link: Link): void {
    this.sync.forget(link);
  }

  framesLost(link: Link): void {
    this.sync.greet(link);
  }
}
