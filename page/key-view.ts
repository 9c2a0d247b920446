/** The details of one key (type, values, replicas and TTL) and a form to edit it. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { formatBytes, formatDuration } from '../src/base/format.ts';
import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import {
  deleteKey,
  type KeyName,
  type KeyState,
  type KeyValue,
  type Precondition,
  readKey,
  writeKey,
} from './key-api.ts';
import { displayed, lineBreakOf, withEdit } from './line-breaks.ts';
import { type MessageId, phrase, type Say } from './messages.ts';
import { type Notice, NoticeView } from './notice.ts';
import { describeError } from './problems.ts';
import { locateKey } from './ring.ts';
import { hrefOf } from './route.ts';
import { useSingleAction } from './single-action.ts';

interface KeyProps {
  readonly name: KeyName;
  readonly db: number;
  readonly topology: TopologyResponse | undefined;
  readonly away: ReadonlySet<string>;
  readonly say: Say;
}

interface KeyViewProps extends KeyProps {
  /** Called after each read. */
  readonly onRead: (exists: boolean) => void;
}

export function KeyView({ name, db, topology, away, say, onRead }: KeyViewProps): VNode {
  const [state, setState] = useState<KeyState | undefined>(undefined);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);
  const [isBusy, runAlone] = useSingleAction();
  const read = async (): Promise<void> => {
    try {
      const found = await readKey(name, db);
      setState(found);
      onRead(found.type !== undefined);
    } catch (error) {
      setNotice(describeError(error));
    }
  };
  useEffect(() => void read(), []);
  // On a narrow screen this section is below the key list, so scroll it into view.
  const section = useRef<HTMLElement>(null);
  useEffect(() => void section.current?.scrollIntoView({ block: 'nearest' }), [state === undefined]);
  const reload = (): void => {
    setNotice(undefined);
    runAlone(read);
  };
  /** Runs a write, displays its outcome, and reloads the key. Until then, a second write would carry the old ETag. */
  const change = (write: () => Promise<void>, done: MessageId): void =>
    runAlone(async () => {
      setNotice(undefined);
      try {
        await write();
        setNotice({ text: phrase(done) });
        await read();
      } catch (error) {
        setNotice(describeError(error));
      }
    });
  return html`<section ref=${section} class="table value" aria-label=${name.text}>
    <h2>${name.text === '' ? '""' : name.text} <button class="plain" onClick=${reload}>${say('readAgain')}</button></h2>
    <${NoticeView} ...${{ notice, say }} />
    ${
      state !== undefined &&
      html`<${KeyDetails} ...${{ state, name, db, topology, away, say }} />
        <${Editor} key=${state.etag} ...${{ state, name, db, say, isBusy, change }} />`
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
    details.push([say('expires'), describeExpiry(expiresAt, now, say)]);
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

function describeExpiry(expiresAt: number | undefined, now: number, say: Say): string {
  if (expiresAt === undefined) return say('never');
  return expiresAt > now ? formatDuration(expiresAt - now) : say('expired');
}

function sizeOf(base64: string): number {
  return (base64.length / 4) * 3 - (base64.endsWith('==') ? 2 : base64.endsWith('=') ? 1 : 0);
}

interface EditorProps {
  readonly state: KeyState;
  readonly name: KeyName;
  readonly db: number;
  readonly say: Say;
  readonly isBusy: boolean;
  readonly change: (write: () => Promise<void>, done: MessageId) => void;
}

function Editor({ state, name, db, say, isBusy, change }: EditorProps): VNode {
  const { type, values, etag } = state;
  const [newest] = values;
  /** The value that the edit began with: the newest, or a sibling. */
  const [original, setOriginal] = useState(newest?.text);
  const [text, setText] = useState(original ?? '');
  const [ttl, setTtl] = useState(newest === undefined ? '' : 'keep');
  const [isConditional, setConditional] = useState(true);
  const [isConfirming, setConfirming] = useState(false);
  const exists = newest !== undefined;
  const isWritable = !exists || (type === 'string' && original !== undefined);
  const expected: Precondition = !isConditional ? 'anything' : exists ? { etag } : 'absent';
  const save = (event: SubmitEvent): void => {
    event.preventDefault();
    change(() => writeKey(name, db, text, ttl.trim(), expected), 'saved');
  };
  const remove = (): void => {
    setConfirming(false);
    change(() => deleteKey(name, db, expected), 'removed');
  };
  const take = (sibling: string): void => {
    setOriginal(sibling);
    setText(sibling);
  };
  const edit = ({ target }: InputEvent): void => {
    const { value, selectionEnd } = target as HTMLTextAreaElement;
    const base = original ?? '';
    // An edit that was undone restores the line breaks that it had removed.
    setText((before) =>
      value === displayed(base) ? base : withEdit(before, value, selectionEnd, lineBreakOf(base)),
    );
  };
  return html`<form class="editor" onSubmit=${save}>
    ${values.length > 1 && html`<${Siblings} ...${{ values, say, take }} />`}
    ${
      isWritable
        ? html`<label>
              ${say('value')}
              <textarea rows="10" spellcheck=${false} value=${displayed(text)} onInput=${edit}></textarea>
            </label>
            <label>
              ${say('ttl')} <small>${say('ttlHint')}</small>
              <input
                value=${ttl} size="8"
                onInput=${(event: InputEvent) => setTtl((event.target as HTMLInputElement).value)}
              />
            </label>`
        : html`<p class="dim">${whyReadOnly(type, say)}</p>
            <pre>${newest?.text === undefined ? newest?.base64 : prettyJson(newest.text)}</pre>`
    }
    ${
      exists &&
      html`<label class="check">
        <input type="checkbox" checked=${isConditional} onChange=${() => setConditional(!isConditional)} /> ${say('onlyUnchanged')}
      </label>`
    }
    <p class="buttons">
      ${isWritable && html`<button class="main" disabled=${isBusy}>${say(exists ? 'save' : 'create')}</button>`}
      ${
        exists &&
        html`<button type="button" disabled=${isBusy} onClick=${() => setConfirming(!isConfirming)}>
          ${say(isConfirming ? 'cancel' : 'deleteKey')}
        </button>`
      }
    </p>
    ${
      // On a line of its own, so that it never appears under the pointer.
      isConfirming &&
      html`<p class="buttons"><button type="button" class="danger" onClick=${remove}>${say('reallyRemove')}</button></p>`
    }
  </form>`;
}

function whyReadOnly(type: string | undefined, say: Say): string {
  if (type === 'string') return say('binary');
  return type === 'ReJSON-RL' ? say('document') : say('collection', type ?? '');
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
