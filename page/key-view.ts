/** The details of one key (type, values, replicas and TTL) and a form to edit it. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { formatBytes, formatDuration } from '../src/base/format.ts';
import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import {
  deleteKey,
  describeError,
  type KeyName,
  type KeyState,
  type KeyValue,
  type Precondition,
  readKey,
  writeKey,
} from './key-api.ts';
import type { Say } from './messages.ts';
import { locateKey } from './ring.ts';
import { hrefOf } from './route.ts';

interface KeyProps {
  readonly name: KeyName;
  readonly db: number;
  readonly topology: TopologyResponse | undefined;
  readonly away: ReadonlySet<string>;
  readonly say: Say;
}

export function KeyView({ name, db, topology, away, say }: KeyProps): VNode {
  const [state, setState] = useState<KeyState | undefined>(undefined);
  const [message, setMessage] = useState('');
  const read = async (): Promise<void> => {
    try {
      setState(await readKey(name, db));
    } catch (error) {
      setMessage(describeError(error, say));
    }
  };
  useEffect(() => void read(), []);
  // On a narrow screen this section is below the key list, so scroll it into view.
  const section = useRef<HTMLElement>(null);
  useEffect(() => void section.current?.scrollIntoView({ block: 'nearest' }), [state === undefined]);
  const reload = (): void => {
    setMessage('');
    read();
  };
  /** Runs a write, displays its outcome, and reloads the key. */
  const change = async (write: () => Promise<void>, done: string): Promise<void> => {
    try {
      await write();
      setMessage(done);
      await read();
    } catch (error) {
      setMessage(describeError(error, say));
    }
  };
  return html`<section ref=${section} class="table value" aria-label=${name.text}>
    <h2>${name.text === '' ? '""' : name.text} <button class="plain" onClick=${reload}>${say('readAgain')}</button></h2>
    ${message !== '' && html`<p class="notice" role="status">${message}</p>`}
    ${
      state !== undefined &&
      html`<${KeyDetails} ...${{ state, name, db, topology, away, say }} />
        <${Editor} key=${state.etag} ...${{ state, name, db, say, change }} />`
    }
  </section>`;
}

function KeyDetails({
  state,
  name,
  db,
  topology,
  away,
  say,
}: KeyProps & { readonly state: KeyState }): VNode {
  const [newest] = state.values;
  const details: [string, string | VNode][] = [];
  if (newest === undefined) details.push([say('type'), say('noneFound')]);
  else {
    const now = Date.now();
    const { writtenAt, expiresAt, base64 } = newest;
    details.push([say('type'), state.type ?? '']);
    details.push([say('size'), formatBytes(sizeOf(base64))]);
    details.push([say('written'), say('ago', formatDuration(now - writtenAt))]);
    details.push([say('expires'), expiresAt === undefined ? say('never') : formatDuration(expiresAt - now)]);
    details.push([say('versions'), String(state.values.length)]);
  }
  // In other databases the stored key has a prefix that also affects its slot.
  if (topology !== undefined && db === 0 && !name.text.startsWith('base64:')) {
    const owners = locateKey(name.text, topology)
      .owners.map((id) => (away.has(id) ? `${id} (${say('down')})` : id))
      .join(', ');
    details.push([say('replicas'), html`<a href=${hrefOf('ring', name.text)}>${owners}</a>`]);
  }
  return html`<dl class="facts">
    ${details.map(([title, content]) => html`<div key=${title}><dt>${title}</dt><dd>${content}</dd></div>`)}
  </dl>`;
}

function sizeOf(base64: string): number {
  return (base64.length / 4) * 3 - (base64.endsWith('==') ? 2 : base64.endsWith('=') ? 1 : 0);
}

interface EditorProps {
  readonly state: KeyState;
  readonly name: KeyName;
  readonly db: number;
  readonly say: Say;
  readonly change: (write: () => Promise<void>, done: string) => Promise<void>;
}

/** Returns the remaining TTL in request syntax, so that saving the value keeps its expiry. */
function ttlOf(value: KeyValue | undefined): string {
  if (value?.expiresAt === undefined) return '';
  return `${Math.max(1, Math.round((value.expiresAt - Date.now()) / 1000))}s`;
}

function Editor({ state, name, db, say, change }: EditorProps): VNode {
  const { type, values, etag } = state;
  const [newest] = values;
  const [text, setText] = useState(newest?.text ?? '');
  const [ttl, setTtl] = useState(() => ttlOf(newest));
  const [isConditional, setConditional] = useState(true);
  const [isConfirming, setConfirming] = useState(false);
  const exists = newest !== undefined;
  const isWritable = !exists || (type === 'string' && newest.text !== undefined);
  const expected: Precondition = !isConditional ? 'anything' : exists ? { etag } : 'absent';
  const save = (event: SubmitEvent): void => {
    event.preventDefault();
    change(() => writeKey(name, db, text, ttl.trim(), expected), say('saved'));
  };
  const remove = (): void => {
    if (isConfirming) change(() => deleteKey(name, db, expected), say('removed'));
    setConfirming(!isConfirming);
  };
  return html`<form class="editor" onSubmit=${save}>
    ${values.length > 1 && html`<${Siblings} ...${{ values, say, take: setText }} />`}
    ${
      isWritable
        ? html`<label>
              ${say('value')}
              <textarea
                rows="10" spellcheck=${false} value=${text}
                onInput=${(event: InputEvent) => setText((event.target as HTMLTextAreaElement).value)}
              ></textarea>
            </label>
            <label>
              ${say('ttl')} <small>${say('ttlHint')}</small>
              <input
                value=${ttl} size="8"
                onInput=${(event: InputEvent) => setTtl((event.target as HTMLInputElement).value)}
              />
            </label>`
        : html`<p class="dim">${type === 'string' ? say('binary') : say('collection', type ?? '')}</p>
            <pre>${newest?.text === undefined ? newest?.base64 : prettyJson(newest.text)}</pre>`
    }
    ${
      exists &&
      html`<label class="check">
        <input type="checkbox" checked=${isConditional} onChange=${() => setConditional(!isConditional)} /> ${say('onlyUnchanged')}
      </label>`
    }
    <p class="buttons">
      ${isWritable && html`<button class="main">${say(exists ? 'save' : 'create')}</button>`}
      ${
        exists &&
        html`<button type="button" class=${isConfirming ? 'danger' : ''} onClick=${remove}>
          ${say(isConfirming ? 'reallyRemove' : 'deleteKey')}
        </button>`
      }
    </p>
  </form>`;
}

interface SiblingsProps {
  readonly values: readonly KeyValue[];
  readonly say: Say;
  readonly take: (text: string) => void;
}

function Siblings({ values, say, take }: SiblingsProps): VNode {
  return html`<p class="waits">${say('severalValues', values.length)}</p>
    <ul class="siblings">
      ${values.map(
        ({ text, base64, writtenAt }) => html`<li>
          <code>${text ?? base64}</code>
          <small>${say('ago', formatDuration(Date.now() - writtenAt))}</small>
          ${text !== undefined && html`<button type="button" onClick=${() => take(text)}>${say('takeThis')}</button>`}
        </li>`,
      )}
    </ul>`;
}

/** Pretty-prints JSON unless parsing would alter it, as it does with numbers beyond double precision. */
function prettyJson(text: string): string {
  try {
    const value: unknown = JSON.parse(text);
    return JSON.stringify(value) === text ? JSON.stringify(value, undefined, 2) : text;
  } catch {
    return text;
  }
}
