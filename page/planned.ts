/**
 * A form that previews a cluster change. It requests a dry run (`plan=true`) and shows the result and the
 * equivalent CLI command. The submit button is enabled only after the dry run succeeds.
 */

import { html } from 'htm/preact';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { ask } from './asking.ts';
import { checked, wordsOf } from './key-store.ts';
import type { Say } from './words.ts';

/** The API request that makes the change. */
export interface Wish {
  /** Must end with `?` or `&` for a dry run, which appends `plan=true`. */
  readonly path: string;
  readonly method: 'POST' | 'PUT' | 'DELETE';
  readonly body?: object | string | undefined;
}

/** Longer than the usual timeout, because a change waits for the other nodes. */
const changeMs = 20_000;

/** @throws ApiError */
export async function send({ path, method, body }: Wish): Promise<Response> {
  const sent = body === undefined ? {} : { body: JSON.stringify(body) };
  const headers: Record<string, string> = body === undefined ? {} : { 'content-type': 'application/json' };
  return checked(await ask(path, { method, headers, ...sent, signal: AbortSignal.timeout(changeMs) }));
}

interface PlannedProps<Plan> {
  readonly wish: Wish;
  /** The equivalent CLI command. */
  readonly command: string;
  /** Text that the user must type to confirm a change that can lose data; empty for other changes. */
  readonly typed: string;
  readonly say: Say;
  readonly children: ComponentChildren;
  readonly show: (plan: Plan) => VNode;
  /** @throws ApiError */
  readonly carryOut: () => Promise<void>;
  readonly leave: () => void;
}

export function Planned<Plan>(props: PlannedProps<Plan>): VNode {
  const { wish, command, typed, say, children, show, carryOut, leave } = props;
  const [plan, setPlan] = useState<Plan | undefined>(undefined);
  const [trouble, setTrouble] = useState('');
  const [name, setName] = useState('');
  const [isBusy, setBusy] = useState(false);
  useEffect(() => {
    let isOver = false;
    const tell = (told: Plan | undefined, words: string): void => {
      if (isOver) return;
      setPlan(told);
      setTrouble(words);
    };
    send({ ...wish, path: `${wish.path}plan=true` })
      .then((response) => response.json() as Promise<Plan>)
      .then(
        (told) => tell(told, ''),
        (error: unknown) => tell(undefined, wordsOf(error, say)),
      );
    return () => {
      isOver = true;
    };
  }, [wish.path, wish.method, JSON.stringify(wish.body)]);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    await carryOut().catch((error: unknown) => setTrouble(wordsOf(error, say)));
    setBusy(false);
  };
  return html`<form class="intent" aria-label=${say('planned')} onSubmit=${submit}>
    ${children} ${plan !== undefined && show(plan)}
    ${trouble !== '' && html`<p class="waits" role="alert">${trouble}</p>`}
    <p class="dim">${say('sameCommand')}<br /><code>${command}</code></p>
    ${typed !== '' && html`<${Field} ...${{ label: say('typeName', typed), value: name, change: setName }} />`}
    <p class="buttons">
      <button class=${typed === '' ? 'main' : 'danger'} disabled=${isBusy || plan === undefined || name !== typed}>
        ${say('carryOut')}
      </button>
      <button type="button" onClick=${leave}>${say('neverMind')}</button>
    </p>
  </form>`;
}

interface FieldProps {
  readonly label: string;
  readonly value: string;
  readonly change: (value: string) => void;
  readonly placeholder?: string;
  /** The id of a `datalist` element. */
  readonly list?: string;
}

export function Field({ label, value, change, ...more }: FieldProps): VNode {
  return html`<label>
    ${label}
    <input
      value=${value} autocapitalize="off" spellcheck=${false} ...${more}
      onInput=${(event: InputEvent) => change((event.target as HTMLInputElement).value)}
    />
  </label>`;
}
