/**
 * The current run of a guided tour. It lives outside the views, so that the user may look at the ring or the data meanwhile.
 *
 * A run holds one request open at the node (`src/http/page/fault-injection.ts`). When that closes, be it by Cancel, a reload
 * or a closed tab, `dure dev` restores the cluster. The page itself undoes nothing.
 */

import { useEffect, useState } from 'preact/hooks';
import { phrase, type Translated } from './messages.ts';
import type { Notice } from './notice.ts';
import { fetchFromNode, fetchOverview } from './polling.ts';
import { ApiError, checkResponse, describeError } from './problems.ts';
import { obstaclesOf } from './tour-check.ts';
import { TourCluster, TourTimeout } from './tour-cluster.ts';
import type { Output, Tour } from './tour-steps.ts';

const checkIntervalMs = 500;

let current: TourRun | undefined;
const listeners = new Set<() => void>();

function notify(): void {
  for (const listener of listeners) listener();
}

/** Returns the latest run, and renders the component again whenever it changes. */
export function useTourRun(): TourRun | undefined {
  const [, setVersion] = useState(0);
  useEffect(() => {
    const listener = (): void => setVersion((version) => version + 1);
    listeners.add(listener);
    listener();
    return () => void listeners.delete(listener);
  }, []);
  return current;
}

export function startTour(tour: Tour): void {
  cancelTour();
  current = new TourRun(tour);
  notify();
}

export function cancelTour(): void {
  current?.end({ text: phrase('tourCancelled') });
}

export class TourRun {
  readonly tour: Tour;
  phase: 'checking' | 'ready' | 'stepping' | 'ended' = 'checking';
  /** What the check is waiting for. */
  obstacles: readonly Translated[] = [];
  /** The output of each step that has begun. */
  readonly outputs: (readonly Output[])[] = [];
  /** Why the run has ended before its last step. */
  failure: Notice | undefined;
  /** Undefined until the check has passed. */
  cluster: TourCluster | undefined;
  readonly #ended = new AbortController();

  constructor(tour: Tour) {
    this.tour = tour;
    this.#begin().catch((error: unknown) => this.#fail(error));
  }

  async runStep(): Promise<void> {
    if (this.phase !== 'ready') return;
    const index = this.outputs.length;
    const done: Output[] = [];
    const preview = (more: readonly Output[]): void => {
      if (this.phase === 'ended') return;
      this.outputs[index] = [...done, ...more];
      notify();
    };
    this.#enter('stepping');
    preview([]);
    try {
      for (const action of this.tour.steps[index]!.actions) {
        this.#ended.signal.throwIfAborted();
        done.push(...(await action(this.cluster!, preview)));
        preview([]);
      }
    } catch (error) {
      this.#fail(error);
    }
    if (index === this.tour.steps.length - 1) this.end(undefined);
    else this.#enter('ready');
  }

  end(failure: Notice | undefined): void {
    if (this.phase === 'ended') return;
    this.failure = failure;
    this.#ended.abort();
    this.#enter('ended');
  }

  #enter(phase: TourRun['phase']): void {
    if (this.phase !== 'ended') this.phase = phase;
    notify();
  }

  #fail(error: unknown): void {
    this.end(error instanceof TourTimeout ? { text: phrase('tourTimedOut') } : describeError(error));
  }

  async #begin(): Promise<void> {
    const { signal } = this.#ended;
    let response = await this.#tryToBegin();
    while (response === undefined) {
      await new Promise((resolve) => setTimeout(resolve, checkIntervalMs));
      signal.throwIfAborted();
      response = await this.#tryToBegin();
    }
    const interrupt = (): void => this.end({ text: phrase('tourInterrupted') });
    response.text().then(interrupt, interrupt);
    const cluster = new TourCluster(response.headers.get('dure-tour')!, signal);
    await cluster.open();
    this.cluster = cluster;
    this.#enter('ready');
  }

  /** Returns the open response if the cluster is fit for the tour, and no other tour has begun. */
  async #tryToBegin(): Promise<Response | undefined> {
    this.obstacles = await fetchOverview().then(obstaclesOf, () => [phrase('tourUnhealthy')]);
    notify();
    if (this.obstacles.length > 0) return undefined;
    try {
      return await checkResponse(
        await fetchFromNode('app/tour', { method: 'POST', signal: this.#ended.signal }),
      );
    } catch (error) {
      if (error instanceof ApiError && error.problem.code === 'unavailable') return undefined;
      throw error;
    }
  }
}
