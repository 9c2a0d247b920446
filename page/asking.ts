/**
 * Requests from the status page to the node that served it. The page polls every two seconds and pauses while
 * its tab is hidden, so a background tab causes no load.
 */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { PageLook } from '../src/main/process/cluster-overview.ts';
import { CHART_SECONDS } from './overview.ts';
import { type Rates, ratesBetween } from './rates.ts';

const intervalMs = 2000;
/** A request that takes longer than this is aborted, and the node is shown as unresponsive. */
const patienceMs = 8000;
const keepCredentials = 'dure-login';

/** Returns the `Authorization` header to send with each request. It is stored until the tab is closed. */
export function credentials(): string | null {
  return sessionStorage.getItem(keepCredentials);
}

export function logIn(user: string, password: string): void {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  sessionStorage.setItem(keepCredentials, `Basic ${btoa(String.fromCharCode(...bytes))}`);
}

export function logOut(): void {
  sessionStorage.removeItem(keepCredentials);
}

/**
 * Sends a request to the node with the stored credentials.
 * @param path relative to the page's URL
 */
export function ask(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  const login = credentials();
  if (login !== null) headers.set('authorization', login);
  const signal = init.signal ?? AbortSignal.timeout(patienceMs);
  return fetch(path, { ...init, headers, signal, credentials: 'omit' });
}

/** The latest cluster overview and the rates derived from earlier ones. */
export interface Seen {
  readonly look: PageLook | undefined;
  readonly history: readonly Rates[];
  /** Unix time in milliseconds of the last successful poll; undefined while the node responds. */
  readonly silentSince: number | undefined;
}

/**
 * Polls the cluster overview.
 * @param login a change triggers an immediate poll
 */
export function useLook(login: string | null): Seen {
  const [seen, setSeen] = useState<Seen>({ look: undefined, history: [], silentSince: undefined });
  const answeredAt = useRef(Date.now());

  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let isOver = false;
    const next = async (): Promise<void> => {
      clearTimeout(timer);
      if (isOver || document.hidden) return;
      try {
        const response = await ask('app/look');
        if (!response.ok) throw new Error(`HTTP ${response.status}`);
        const look = (await response.json()) as PageLook;
        answeredAt.current = Date.now();
        if (!isOver) setSeen((before) => seenNext(before, look));
      } catch {
        if (!isOver) setSeen((before) => ({ ...before, silentSince: answeredAt.current }));
      }
      clearTimeout(timer);
      timer = setTimeout(next, intervalMs);
    };
    next();
    document.addEventListener('visibilitychange', next);
    return () => {
      isOver = true;
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', next);
    };
  }, [login]);
  return seen;
}

function seenNext({ look: before, history }: Seen, look: PageLook): Seen {
  const at = Date.now() / 1000;
  const rates = before === undefined ? undefined : ratesBetween(before, look, at);
  const kept = history.filter((each) => each.at > at - CHART_SECONDS);
  return { look, history: rates === undefined ? kept : [...kept, rates], silentSince: undefined };
}
