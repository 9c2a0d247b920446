/**
 * Client-side routing. The view, key and database are in the URL fragment, so links can be shared and the
 * back button works.
 */

import { useEffect, useState } from 'preact/hooks';

export type View = 'overview' | 'ring' | 'data' | 'usage' | 'manage' | 'trial';

export const VIEWS: readonly View[] = ['overview', 'ring', 'data', 'usage', 'manage', 'trial'];

export interface Route {
  readonly view: View;
  /** A key or key prefix. */
  readonly key: string;
  readonly db: number;
}

export function hrefOf(view: View, key = '', db = 0): string {
  return `#${view}${key === '' ? '' : `/${encodeURIComponent(key)}`}${db === 0 ? '' : `/${db}`}`;
}

export function routeOf(hash: string): Route {
  const [name, key = '', db = ''] = hash.replace(/^#/, '').split('/');
  const view = VIEWS.find((each) => each === name) ?? 'overview';
  return { view, key: decoded(key), db: /^\d{1,2}$/.test(db) ? Number(db) : 0 };
}

/** Tolerates malformed percent-encoding, because the URL may have been typed. */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = (): void => setHash(location.hash);
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  return routeOf(hash);
}
