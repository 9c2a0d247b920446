/**
 * The autoscaling controller: decides from each observation of the load whether to add a node, remove one, or
 * hold. It is a state machine without I/O.
 *
 * A node is added when a target has been exceeded for a while. One is removed only after a much longer time,
 * and only if the others would stay well within their targets. Any topology change, whoever made it, starts a
 * cooldown, because the load during rebalancing is not representative.
 *
 *   load per node / target
 *    1.0 ┄┄┄┄┄┄┄┄┄┄┄┄  above for growAfterMs: add a node
 *         in the band: hold
 *    0.7 ┄┄┄┄┄┄┄┄┄┄┄┄  below with one node fewer, for shrinkAfterMs: remove a node
 *
 * The hysteresis prevents flapping. After a node is added, the load with one node fewer is the load that
 * exceeded 1.0, so it must fall by the width of the band before that node is removed. Two changes are also a
 * full cooldown apart, counted from the end of the first. Unknown load is never treated as low load.
 *
 * Clients that wait for one leader saturate every node that they use, however many nodes there are. The load of a node with
 * such a *bottleneck* therefore counts as unknown, and the cluster grows only if a majority without one exceeds a target.
 */

import { formatDuration, plural } from '../base/format.ts';
import type { BottleneckCode } from '../node/api/status.ts';
import { type Action, type Decision, type DecisionCode, DecisionLog } from './decision-log.ts';
import {
  chooseNodeToRemove,
  formatMeasure,
  highestWithOneFewer,
  type Measure,
  measuresOf,
  type Observation,
  worstOf,
} from './load.ts';
import type { AutoscaleSettings } from './settings.ts';

const entriesMax = 500;
/** The bootstrap epoch, which is not the result of a change. */
const bootstrapEpoch = 1;
/** A change that failed to start is retried after this time, or after the cooldown if that is shorter. */
const retryMs = 30_000;

const bottleneckCauses: Readonly<Record<BottleneckCode, string>> = {
  'wide-leader-saturated': 'run at the wide leader',
  'slot-saturated': 'are for one slot, such as that of one key or queue',
};

/** The core of a `Decision`, without the observation's details. */
interface Choice {
  readonly action: Action;
  readonly code: DecisionCode;
  readonly reason: string;
  readonly node?: string;
  /** See `DecisionLog.add`. */
  readonly about?: string;
}

export class Controller {
  readonly settings: AutoscaleSettings;
  readonly log: DecisionLog = new DecisionLog(entriesMax);
  #epoch: number | undefined;
  /** Start of the cooldown; -Infinity if there was no change. */
  #cooldownFrom: number = Number.NEGATIVE_INFINITY;
  /** Since when a target has been exceeded, and since when a node has been surplus. */
  #aboveSince: number | undefined;
  #belowSince: number | undefined;
  #failure: { readonly at: number; readonly message: string } | undefined;

  constructor(settings: AutoscaleSettings) {
    this.settings = settings;
  }

  /**
   * Returns the decision for an observation. `grow` and `shrink` are returned once: the caller executes them,
   * and calls `failed` if the change could not be started.
   *
   * @param now monotonic time in milliseconds
   */
  observe(now: number, observation: Observation): Decision {
    const { epoch, nodes } = observation;
    const measures = measuresOf(nodes, this.settings);
    const choice = this.#choose(now, observation, measures);
    const decision: Decision = {
      at: now,
      action: choice.action,
      code: choice.code,
      node: choice.node ?? '',
      reason: choice.reason,
      nodes: nodes.length,
      epoch,
      measures,
    };
    this.log.add(decision, choice.about ?? '');
    if (choice.action !== 'hold') this.#startCooldown(now);
    return decision;
  }

  /** Records that the decided change could not be started. The controller decides again after a delay. */
  failed(now: number, message: string): void {
    this.#failure = { at: now, message };
    this.#cooldownFrom = Number.NEGATIVE_INFINITY;
  }

  #choose(now: number, observation: Observation, measures: readonly Measure[]): Choice {
    const { epoch, nodes, changeInProgress, progress, obstacle } = observation;
    if (epoch === undefined || nodes.length === 0) {
      this.#resetTimers();
      const why = obstacle === '' ? '' : `: ${obstacle}`;
      return hold('unknown', `no node reports the topology${why}`, obstacle);
    }
    this.#noticeChange(now, epoch, changeInProgress);
    if (changeInProgress !== '') return hold('under-way', `${changeInProgress}${progress}`, changeInProgress);
    if (obstacle !== '') {
      this.#resetTimers();
      return hold('obstacle', obstacle, obstacle);
    }
    this.#updateTimers(now, observation, measures);
    return this.#paused(now) ?? this.#decide(now, observation, measures);
  }

  /** Restarts the cooldown on any topology change, so that it counts from the end of the change. */
  #noticeChange(now: number, epoch: number, underWay: string): void {
    const isFirst = this.#epoch === undefined;
    // A change from before this controller started may have ended just now.
    const changed = isFirst ? epoch > bootstrapEpoch : epoch !== this.#epoch;
    this.#epoch = epoch;
    if (changed || underWay !== '') this.#startCooldown(now);
  }

  #startCooldown(now: number): void {
    this.#cooldownFrom = now;
    this.#failure = undefined;
    this.#resetTimers();
  }

  #resetTimers(): void {
    this.#aboveSince = undefined;
    this.#belowSince = undefined;
  }

  /**
   * Tracks since when the load has been above or below the band. These timers keep running during a cooldown.
   */
  #updateTimers(now: number, { nodes }: Observation, measures: readonly Measure[]): void {
    const isAbove = worstOf(measures) !== undefined;
    this.#aboveSince = isAbove ? (this.#aboveSince ?? now) : undefined;
    const fullest = highestWithOneFewer(measures);
    const isBelow =
      !isAbove &&
      nodes.length > 1 &&
      fullest !== undefined &&
      fullest.ratioOneLess < this.settings.shrinkBelow;
    this.#belowSince = isBelow ? (this.#belowSince ?? now) : undefined;
  }

  #paused(now: number): Choice | undefined {
    const { coolDownMs } = this.settings;
    if (this.#failure !== undefined) {
      const { at, message } = this.#failure;
      if (now - at < Math.min(retryMs, coolDownMs)) return hold('failed', message, message);
      this.#failure = undefined;
    }
    if (now - this.#cooldownFrom >= coolDownMs) return undefined;
    return hold(
      'cooling-down',
      `the last change was ${formatDuration(now - this.#cooldownFrom)} ago: the cooldown is ${formatDuration(coolDownMs)}`,
    );
  }

  #decide(now: number, observation: Observation, measures: readonly Measure[]): Choice {
    const count = observation.nodes.length;
    const { nodesMin, nodesMax } = this.settings;
    if (count < nodesMin) {
      return {
        action: 'grow',
        code: 'below-floor',
        reason: `${plural(count, 'node')}, and the minimum is ${nodesMin}`,
      };
    }
    const { nodes, vacancies = [] } = observation;
    if (vacancies.length > 0 && nodes.filter(({ id }) => !vacancies.includes(id)).length < nodesMax)
      return {
        action: 'grow',
        code: 'vacancy',
        reason: `${vacancies[0]} was lost, and a new node takes its place`,
      };
    const worst = worstOf(measures);
    if (worst !== undefined) return this.#decideGrow(now, count, worst, nodesMax);
    const limited = nodes.find(({ bottleneck }) => bottleneck !== undefined);
    if (limited?.bottleneck !== undefined) {
      const cause = bottleneckCauses[limited.bottleneck];
      const reason = `another node would not help: ${limited.id} is saturated, and most of its requests ${cause}; \`dure status\` has the remedy`;
      return hold('bottleneck', reason, cause);
    }
    if (measures.some(({ ratio }) => Number.isNaN(ratio))) {
      return hold('unknown', `too few nodes report their load: ${formatReportCounts(measures, count)}`);
    }
    return this.#decideShrink(now, observation, measures);
  }

  #decideGrow(now: number, count: number, worst: Measure, nodesMax: number): Choice {
    const { name, value, target } = worst;
    const sinceMs = now - this.#aboveSince!;
    const summary = `${formatMeasure(name, value)} per node on ${plural(count, 'node')}, above the target of ${formatMeasure(name, target)}`;
    if (count >= nodesMax)
      return hold('at-ceiling', `${summary}, but the maximum is ${nodesMax} nodes`, name);
    const { growAfterMs } = this.settings;
    if (sinceMs < growAfterMs) {
      return hold(
        'above',
        `${summary} for ${formatDuration(sinceMs)}: a node is added after ${formatDuration(growAfterMs)}`,
        name,
      );
    }
    return { action: 'grow', code: 'load', reason: `${summary} for ${formatDuration(sinceMs)}`, about: name };
  }

  #decideShrink(now: number, observation: Observation, measures: readonly Measure[]): Choice {
    const { nodes, replicas } = observation;
    const count = nodes.length;
    const { nodesMin, shrinkBelow, shrinkAfterMs } = this.settings;
    const fullest = highestWithOneFewer(measures);
    if (fullest === undefined) {
      const why =
        count === 1
          ? 'the only node is within its targets'
          : `not every node reports its load: ${formatReportCounts(measures, count)}`;
      return count === 1 ? hold('in-band', why) : hold('samples-missing', why);
    }
    if (this.#belowSince === undefined)
      return hold('in-band', `within the targets: ${formatMeasures(measures)}`);
    const { name, value, target, ratioOneLess } = fullest;
    const share = Math.floor(ratioOneLess * 100);
    const summary = `${formatMeasure(name, value)} per node on ${plural(count, 'node')}; with one node fewer at most ${share} % of a target (${name}: ${formatMeasure(name, target)}), below ${Math.round(shrinkBelow * 100)} %`;
    const floor = Math.max(nodesMin, replicas);
    if (count <= floor) {
      const why = replicas > nodesMin ? `${replicas} replicas need as many nodes` : 'that is the minimum';
      return hold('at-floor', `${plural(count, 'node')}, and ${why}`);
    }
    const sinceMs = now - this.#belowSince;
    if (sinceMs < shrinkAfterMs) {
      return hold(
        'below',
        `${summary} for ${formatDuration(sinceMs)}: a node is decommissioned after ${formatDuration(shrinkAfterMs)}`,
      );
    }
    const node = chooseNodeToRemove(observation);
    if (node === undefined) return hold('none-removable', `${summary}, but none of them can be removed`);
    return { action: 'shrink', code: 'load', node, reason: `${summary} for ${formatDuration(sinceMs)}` };
  }
}

function hold(code: DecisionCode, reason: string, about: string = ''): Choice {
  return { action: 'hold', code, reason, about };
}

function formatMeasures(measures: readonly Measure[]): string {
  return measures
    .map(({ name, value, ratio }) => `${formatMeasure(name, value)} per node (${Math.round(ratio * 100)} %)`)
    .join(', ');
}

function formatReportCounts(measures: readonly Measure[], count: number): string {
  return measures.map(({ name, nodesReporting }) => `${name} from ${nodesReporting} of ${count}`).join(', ');
}
