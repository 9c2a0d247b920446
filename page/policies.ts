/** Lists the policies of key prefixes, with a form that previews and applies a change. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type {
  PoliciesResponse,
  PolicyChangeResponse,
  PolicyDescription,
  PolicyJson,
  PolicyPlan,
} from '../src/http/api/policies.ts';
import { ChangePreview, type ChangeRequest, Field, send } from './change-preview.ts';
import { phrase, type Say, type Translated } from './messages.ts';
import { type Notice, NoticeView } from './notice.ts';
import type { ViewProps } from './overview.ts';
import { fetchFromNode } from './polling.ts';
import { checkResponse, describeError } from './problems.ts';

/** A policy change that is being edited and has not been submitted. */
interface Draft {
  readonly prefix: string;
  readonly db: number;
  /** Undefined unsets the run-time policy. */
  readonly policy: string | undefined;
}

const presets = ['PC/EC', 'PC/EL', 'PA/EC', 'PA/EL', 'PA/EC LEADERLESS', 'PA/EL SIBLINGS', 'PC/EC TTL=15m'];

export function Policies({ overview, say }: ViewProps): VNode {
  const [answer, setAnswer] = useState<PoliciesResponse | undefined>(undefined);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);
  const [failure, setFailure] = useState<Notice | undefined>(undefined);
  const [draft, setDraft] = useState<Draft | undefined>(undefined);
  const read = async (): Promise<void> => {
    try {
      setAnswer((await (await checkResponse(await fetchFromNode('v1/policies'))).json()) as PoliciesResponse);
      setFailure(undefined);
    } catch (error) {
      setFailure(describeError(error));
    }
  };
  // Another client may change them, so they are read again at each poll.
  useEffect(() => void read(), [overview]);
  const end = (text?: Translated): void => {
    setNotice(text && { text });
    setDraft(undefined);
    read();
  };
  const { policies = [], replicas = 0 } = answer ?? {};
  return html`<section class="table" aria-label=${say('policies')}>
    <h2>${say('policies')}</h2>
    <${NoticeView} ...${{ notice: failure ?? notice, say }} />
    <table>
      <tbody>
        ${policies.map((each) => {
          const { prefix, db = 0, policy, origin } = each;
          const edit = (wanted: string | undefined) => () =>
            setDraft({ prefix: prefix ?? '', db, policy: wanted });
          return html`<tr key=${`${db} ${prefix ?? each.prefixBase64}`}>
            <th>${nameOf(each, say)} <small>${describePolicy(each, replicas, say)}</small></th>
            <td class="actions">
              ${prefix !== undefined && html`<button class="plain" onClick=${edit(policy)}>${say('changeIt')}</button>`}
              ${
                prefix !== undefined &&
                origin === 'run-time' &&
                html`<button class="plain" onClick=${edit(undefined)}>${say('resetPolicy')}</button>`
              }
            </td>
          </tr>`;
        })}
      </tbody>
    </table>
    <p class="buttons">
      <button class="plain" onClick=${() => setDraft({ prefix: 'cart:', db: 0, policy: 'PA/EL SIBLINGS' })}>
        ${say('newPolicy')}
      </button>
    </p>
    ${
      draft !== undefined &&
      html`<${PolicyForm} key=${`${draft.db} ${draft.prefix} ${draft.policy}`} ...${{ draft, replicas, say, end }} />`
    }
  </section>`;
}

function nameOf({ prefix, prefixBase64, db }: PolicyJson, say: Say): string {
  const name = prefix === '' ? say('allOthers') : (prefix ?? `base64:${prefixBase64}`);
  return db === undefined ? name : `${name} (db ${db})`;
}

function describePolicy({ policy, r, w }: PolicyDescription, replicas: number, say: Say): string {
  return `${policy}: ${say('policyMeans', r, w, replicas)}`;
}

function commandOf({ prefix, db, policy }: Draft): string {
  const name = `'${prefix.replaceAll("'", "'\\''")}'`;
  const change = policy === undefined ? `unset ${name}` : `set ${name} ${policy}`;
  return `npx dure policy ${change}${db === 0 ? '' : ` --database ${db}`} --node ${location.host}`;
}

interface PolicyFormProps {
  readonly draft: Draft;
  /** The replication factor N. */
  readonly replicas: number;
  readonly say: Say;
  readonly end: (text?: Translated) => void;
}

function PolicyForm({ draft, replicas, say, end }: PolicyFormProps): VNode {
  const [prefix, setPrefix] = useState(draft.prefix);
  const [policy, setPolicy] = useState(draft.policy);
  const now: Draft = { prefix, db: draft.db, policy };
  const path = `v1/policies/${encodeURIComponent(prefix)}?db=${draft.db}&`;
  const request: ChangeRequest = { path, method: policy === undefined ? 'DELETE' : 'PUT', body: policy };
  const execute = async (): Promise<void> => {
    const { missed } = (await (await send(request)).json()) as PolicyChangeResponse;
    end(missed.length === 0 ? phrase('policySet') : phrase('policyMissed', missed.join(', ')));
  };
  const show = (plan: PolicyPlan): VNode => {
    const { next } = plan;
    return html`<p>${say('nowIs')} ${describePolicy(plan.now, replicas, say)}</p>
      <p>${next === undefined ? say('asConfigured') : `${say('thenIs')} ${describePolicy(next, replicas, say)}`}</p>
      <p class="dim">${say('policyHolds')} ${next !== undefined && next.w > plan.now.w && say('policyEarlier')}</p>`;
  };
  const shown = { request, say, execute, show, command: commandOf(now), typed: '', leave: () => end() };
  return html`<${ChangePreview} ...${shown}>
    <${Field} ...${{ label: say('prefix'), value: prefix, change: setPrefix, placeholder: say('allOthers') }} />
    ${
      policy !== undefined &&
      html`<${Field} ...${{ label: say('policy'), value: policy, change: setPolicy, list: 'presets' }} />
        <datalist id="presets">${presets.map((each) => html`<option key=${each} value=${each} />`)}</datalist>`
    }
  <//>`;
}
