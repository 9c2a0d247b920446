/**
 * What the page asks of the node that it came from. It asks every two seconds, and not while it is hidden: a page in the
 * background costs nothing.
 */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { PageLook } from '../src/main/process/cluster-overview.ts';
import { CHART_SECONDS } from './overview.ts';
import { type Rates, ratesBetween } from './rates.ts';

const intervalMs = 2000;
/** A node that does not answer within this is taken for dead. */
const patienceMs = 8000;
const keepCredentials = 'dure-login';

/** What is shown to the node with each request; kept until the tab is closed. */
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

/** A request to the node, with the login. @param path below that of the page */
export function ask(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  const login = credentials();
  if (login !== null) headers.set('authorization', login);
  const signal = init.signal ?? AbortSignal.timeout(patienceMs);
  return fetch(path, { ...init, headers, signal, credentials: 'omit' });
}

/** What is known of the cluster. */
export interface Seen {
  readonly look: PageLook | undefined;
  readonly history: readonly Rates[];
  /** When the node answered last, milliseconds since 1970; undefined while it does. */
  readonly silentSince: number | undefined;
}

/** @param login asks at once when it changes */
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
