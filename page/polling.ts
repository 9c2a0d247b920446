/**
 * Requests from the status page to the node that served it. The page polls every two seconds and pauses while
 * its tab is hidden, so a background tab causes no load.
 */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import { CHART_SECONDS } from './overview.ts';
import { checkResponse, DotNameError } from './problems.ts';
import { type Rates, ratesBetween } from './rates.ts';

const intervalMs = 2000;
/** A request that takes longer than this is aborted, and the node is shown as unresponsive. */
const requestTimeoutMs = 8000;
const credentialsKey = 'dure-login';

/** Returns the `Authorization` header to send with each request. It is stored until the tab is closed. */
export function credentials(): string | null {
  return sessionStorage.getItem(credentialsKey);
}

export function logIn(user: string, password: string): void {
  // The name ends at the first colon (RFC 7617), so a colon in it is percent-encoded.
  const bytes = new TextEncoder().encode(`${user.replaceAll(':', '%3A')}:${password}`);
  sessionStorage.setItem(credentialsKey, `Basic ${btoa(String.fromCharCode(...bytes))}`);
}

export function logOut(): void {
  sessionStorage.removeItem(credentialsKey);
}

/**
 * Sends a request to the node with the stored credentials.
 * @param path relative to the page's URL
 * @throws DotNameError
 */
export async function fetchFromNode(path: string, init: RequestInit = {}): Promise<Response> {
  // The request would reach another resource: the policy of the prefix "." would become that of all keys.
  if (/\/\.\.?(?:[/?]|$)/.test(path)) throw new DotNameError();
  const headers = new Headers(init.headers);
  const login = credentials();
  if (login !== null) headers.set('authorization', login);
  const signal = init.signal ?? AbortSignal.timeout(requestTimeoutMs);
  return fetch(path, { ...init, headers, signal, credentials: 'omit' });
}

export async function fetchOverview(): Promise<ClusterOverview> {
  return (await (await checkResponse(await fetchFromNode('app/look'))).json()) as ClusterOverview;
}

/** The latest cluster overview and the rates derived from earlier ones. */
export interface PollState {
  readonly overview: ClusterOverview | undefined;
  readonly history: readonly Rates[];
  /** Unix time in milliseconds of the last successful poll; undefined while the node responds. */
  readonly silentSince: number | undefined;
}

/**
 * Polls the cluster overview.
 * @param login a change triggers an immediate poll
 */
export function useClusterOverview(login: string | null): PollState {
  const [state, setState] = useState<PollState>({ overview: undefined, history: [], silentSince: undefined });
  const answeredAt = useRef(Date.now());

  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let isCancelled = false;
    const next = async (): Promise<void> => {
      clearTimeout(timer);
      if (isCancelled || document.hidden) return;
      try {
        const overview = await fetchOverview();
        answeredAt.current = Date.now();
        if (!isCancelled) setState((before) => nextState(before, overview));
      } catch {
        if (!isCancelled) setState((before) => ({ ...before, silentSince: answeredAt.current }));
      }
      clearTimeout(timer);
      timer = setTimeout(next, intervalMs);
    };
    next();
    document.addEventListener('visibilitychange', next);
    return () => {
      isCancelled = true;
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', next);
    };
  }, [login]);
  return state;
}

function nextState({ overview: before, history }: PollState, overview: ClusterOverview): PollState {
  const at = Date.now() / 1000;
  const rates = before === undefined ? undefined : ratesBetween(before, overview, at);
  const recent = history.filter((each) => each.at > at - CHART_SECONDS);
  return { overview, history: rates === undefined ? recent : [...recent, rates], silentSince: undefined };
}
