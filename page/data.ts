/** The data view: lists keys by prefix, shows a key's value and replicas, and edits it. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type KeyName, type KeysPage, listKeys, nameOfText } from './key-api.ts';
import { KeyView } from './key-view.ts';
import type { Say } from './messages.ts';
import { type Notice, NoticeView } from './notice.ts';
import type { ViewProps } from './overview.ts';
import { describeError } from './problems.ts';
import { unavailableNodes, useTopology } from './ring.ts';
import type { Route } from './route.ts';

const databases = Array.from({ length: 16 }, (_, index) => index);

export function Data({ overview, history, say, route }: ViewProps & { readonly route: Route }): VNode {
  const topology = useTopology({ overview, history });
  const [db, setDb] = useState(route.db);
  const [key, setKey] = useState<KeyName | undefined>(undefined);
  /** The last key that was read and did not exist. */
  const [missing, setMissing] = useState<KeyName | undefined>(undefined);
  // A link can preselect a key. When the view is opened from the menu, the route has none.
  useEffect(() => {
    if (route.key !== '') setKey(nameOfText(route.key));
    setDb(route.db);
  }, [route.key, route.db]);
  const chooseDb = (event: Event): void => {
    setDb(Number((event.target as HTMLSelectElement).value));
    setKey(undefined);
  };
  const onRead = (exists: boolean): void => setMissing(exists ? undefined : key);
  return html`<div class="data">
    <section class="table">
      <label>
        ${say('database')}${' '}
        <select value=${db} onChange=${chooseDb}>
          ${databases.map((each) => html`<option key=${each} value=${each}>${each}</option>`)}
        </select>
      </label>
      <${KeyList} key=${db} ...${{ db, say, chosen: key, missing, choose: setKey }} />
    </section>
    ${
      key === undefined
        ? html`<section class="table"><p class="dim">${say('chooseKey')}</p></section>`
        : html`<${KeyView} key=${`${db} ${key.path}`} ...${{ name: key, db, topology, away: unavailableNodes(overview), say, onRead }} />`
    }
  </div>`;
}

interface KeyListProps {
  readonly db: number;
  readonly say: Say;
  readonly chosen: KeyName | undefined;
  readonly missing: KeyName | undefined;
  readonly choose: (key: KeyName) => void;
}

/** Each load looks for `keysPerLoad` more keys, in at most `pagesMax` requests. */
const keysPerLoad = 50;
const pagesMax = 64;
const emptyPage: KeysPage = { keys: [], cursor: null };

function KeyList({ db, say, chosen, missing, choose }: KeyListProps): VNode {
  const [prefix, setPrefix] = useState('');
  const [page, setPage] = useState<KeysPage | undefined>(undefined);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);

  const load = async (before: KeysPage): Promise<void> => {
    try {
      let { keys, cursor } = before;
      // Keys are ordered by slot, so a page can be empty without being the last.
      let pages = 0;
      do {
        const next = await listKeys(prefix, db, cursor);
        const known = new Set(keys.map(({ path }) => path));
        keys = [...keys, ...next.keys.filter(({ path }) => !known.has(path))];
        cursor = next.cursor;
      } while (cursor !== null && keys.length < before.keys.length + keysPerLoad && ++pages < pagesMax);
      setPage({ keys, cursor });
      setNotice(undefined);
    } catch (error) {
      setNotice(describeError(error));
    }
  };
  useEffect(() => void load(emptyPage), []);
  useEffect(() => {
    setPage(
      (before) => before && { ...before, keys: before.keys.filter(({ path }) => path !== missing?.path) },
    );
  }, [missing]);
  const find = (event: SubmitEvent): void => {
    event.preventDefault();
    load(emptyPage);
  };
  const open = (event: MouseEvent): void => {
    event.preventDefault();
    if (prefix !== '') choose(nameOfText(prefix));
  };
  return html`<form class="find" onSubmit=${find}>
      <label>
        ${say('prefix')}
        <input
          type="search" value=${prefix} placeholder="cart:" autocapitalize="off" spellcheck=${false}
          onInput=${(event: InputEvent) => setPrefix((event.target as HTMLInputElement).value)}
        />
      </label>
      <p class="buttons">
        <button>${say('find')}</button>
        <button type="button" disabled=${prefix === ''} onClick=${open}>${say('open')}</button>
      </p>
    </form>
    <${NoticeView} ...${{ notice, isAlert: true, say }} />
    ${page?.keys.length === 0 && html`<p class="dim">${say('noneFound')}</p>`}
    <ul class="keys">
      ${page?.keys.map(
        (key) => html`<li key=${key.path}>
          <button
            class="plain" aria-pressed=${key.path === chosen?.path} onClick=${() => choose(key)}
          >${key.text === '' ? '""' : key.text}</button>
        </li>`,
      )}
    </ul>
    ${page !== undefined && page.cursor !== null && html`<button onClick=${() => load(page)}>${say('more')}</button>`}`;
}
