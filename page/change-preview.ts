/**
 * A form that previews a cluster change. It requests a dry run (`plan=true`) and shows the result and the
 * equivalent CLI command. The submit button is enabled only after the dry run succeeds.
 */

import { html } from 'htm/preact';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Say } from './messages.ts';
import { type Notice, NoticeView } from './notice.ts';
import { fetchFromNode } from './polling.ts';
import { checkResponse, describeError } from './problems.ts';
import { useSingleAction } from './single-action.ts';

/** The API request that makes the change. */
export interface ChangeRequest {
  /** Must end with `?` or `&` for a dry run, which appends `plan=true`. */
  readonly path: string;
  readonly method: 'POST' | 'PUT' | 'DELETE';
  readonly body?: object | string | undefined;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Longer than the usual timeout, because a change waits for the other nodes. */
const changeTimeoutMs = 20_000;

/** @throws ApiError */
export async function send({ path, method, body, headers: given }: ChangeRequest): Promise<Response> {
  const sent = body === undefined ? {} : { body: JSON.stringify(body) };
  const headers = { ...given, ...(body === undefined ? {} : { 'content-type': 'application/json' }) };
  return checkResponse(
    await fetchFromNode(path, { method, headers, ...sent, signal: AbortSignal.timeout(changeTimeoutMs) }),
  );
}

interface ChangePreviewProps<Plan> {
  readonly request: ChangeRequest;
  /** The equivalent CLI command. */
  readonly command: string;
  /** Text that the user must type to confirm a change that can lose data; empty for other changes. */
  readonly typed: string;
  readonly say: Say;
  readonly children: ComponentChildren;
  readonly show: (plan: Plan) => VNode;
  /** @throws ApiError */
  readonly execute: () => Promise<void>;
  readonly leave: () => void;
}

export function ChangePreview<Plan>(props: ChangePreviewProps<Plan>): VNode {
  const { request, command, typed, say, children, show, execute, leave } = props;
  const [plan, setPlan] = useState<Plan | undefined>(undefined);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);
  const [name, setName] = useState('');
  const [isBusy, runAlone] = useSingleAction();
  useEffect(() => {
    let isCancelled = false;
    const showResult = (result: Plan | undefined, failure: Notice | undefined): void => {
      if (isCancelled) return;
      setPlan(result);
      setNotice(failure);
    };
    send({ ...request, path: `${request.path}plan=true` })
      .then((response) => response.json() as Promise<Plan>)
      .then(
        (result) => showResult(result, undefined),
        (error: unknown) => showResult(undefined, describeError(error)),
      );
    return () => {
      isCancelled = true;
    };
  }, [request.path, request.method, JSON.stringify(request.body)]);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    runAlone(() => execute().catch((error: unknown) => setNotice(describeError(error))));
  };
  return html`<form class="intent" aria-label=${say('planned')} onSubmit=${submit}>
    ${children} ${plan !== undefined && show(plan)}
    <${NoticeView} ...${{ notice, isAlert: true, say }} />
    <p class="dim">${say('sameCommand')}<br /><code>${command}</code></p>
    ${typed !== '' && html`<${Field} ...${{ label: say('typeName', typed), value: name, change: setName }} />`}
    <p class="buttons">
      <button class=${typed === '' ? 'main' : 'danger'} disabled=${isBusy || plan === undefined || name !== typed}>
        ${say('execute')}
      </button>
      <button type="button" onClick=${leave}>${say('cancel')}</button>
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
