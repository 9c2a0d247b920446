/** Lists the policies of key prefixes, with a form that previews and applies a change. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type {
  PoliciesAnswer,
  PolicyChangeAnswer,
  PolicyJson,
  PolicyPlan,
  ShownPolicy,
} from '../src/http/api/policies.ts';
import { ask } from './asking.ts';
import { checked, wordsOf } from './key-store.ts';
import { Field, Planned, send, type Wish } from './planned.ts';
import type { Say } from './words.ts';

/** A policy change that is being edited and has not been submitted. */
interface Draft {
  readonly prefix: string;
  readonly db: number;
  /** Undefined unsets the run-time policy. */
  readonly policy: string | undefined;
}

const presets = ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC', 'PA/EC SIBLINGS', 'PA/EC TTL=15m'];

export function Policies({ say }: { readonly say: Say }): VNode {
  const [answer, setAnswer] = useState<PoliciesAnswer | undefined>(undefined);
  const [told, setTold] = useState('');
  const [draft, setDraft] = useState<Draft | undefined>(undefined);
  const read = async (): Promise<void> => {
    try {
      setAnswer((await (await checked(await ask('v1/policies'))).json()) as PoliciesAnswer);
    } catch (error) {
      setTold(wordsOf(error, say));
    }
  };
  useEffect(() => void read(), []);
  const end = (words: string): void => {
    setTold(words);
    setDraft(undefined);
    read();
  };
  const { policies = [], replicas = 0 } = answer ?? {};
  return html`<section class="table" aria-label=${say('policies')}>
    <h2>${say('policies')}</h2>
    ${told !== '' && html`<p class="told" role="status">${told}</p>`}
    <table>
      <tbody>
        ${policies.map((each) => {
          const { prefix, db = 0, policy, origin } = each;
          const think = (wanted: string | undefined) => () =>
            setDraft({ prefix: prefix ?? '', db, policy: wanted });
          return html`<tr key=${`${db} ${prefix ?? each.prefixBase64}`}>
            <th>${nameOf(each, say)} <small>${meaningOf(each, replicas, say)}</small></th>
            <td>
              ${prefix !== undefined && html`<button class="plain" onClick=${think(policy)}>${say('changeIt')}</button>`}
              ${
                prefix !== undefined &&
                origin === 'run-time' &&
                html`<button class="plain" onClick=${think(undefined)}>${say('takeBack')}</button>`
              }
            </td>
          </tr>`;
        })}
      </tbody>
    </table>
    <p class="buttons">
      <button class="plain" onClick=${() => setDraft({ prefix: 'cart:', db: 0, policy: 'PA/EC SIBLINGS' })}>
        ${say('newPolicy')}
      </button>
    </p>
    ${
      draft !== undefined &&
      html`<${Drafted} key=${`${draft.db} ${draft.prefix} ${draft.policy}`} ...${{ draft, replicas, say, end }} />`
    }
  </section>`;
}

function nameOf({ prefix, prefixBase64, db }: PolicyJson, say: Say): string {
  const name = prefix === '' ? say('allOthers') : (prefix ?? `base64:${prefixBase64}`);
  return db === undefined ? name : `${name} (db ${db})`;
}

function meaningOf({ policy, r, w }: ShownPolicy, replicas: number, say: Say): string {
  return `${policy}: ${say('policyMeans', r, w, replicas)}`;
}

function commandOf({ prefix, db, policy }: Draft): string {
  const name = `'${prefix.replaceAll("'", "'\\''")}'`;
  const change = policy === undefined ? `unset ${name}` : `set ${name} ${policy}`;
  return `npx dure policy ${change}${db === 0 ? '' : ` --database ${db}`} --node ${location.host}`;
}

interface DraftedProps {
  readonly draft: Draft;
  /** The replication factor N. */
  readonly replicas: number;
  readonly say: Say;
  readonly end: (words: string) => void;
}

function Drafted({ draft, replicas, say, end }: DraftedProps): VNode {
  const [prefix, setPrefix] = useState(draft.prefix);
  const [policy, setPolicy] = useState(draft.policy);
  const now: Draft = { prefix, db: draft.db, policy };
  const path = `v1/policies/${encodeURIComponent(prefix)}?db=${draft.db}&`;
  const wish: Wish = { path, method: policy === undefined ? 'DELETE' : 'PUT', body: policy };
  const carryOut = async (): Promise<void> => {
    const { missed } = (await (await send(wish)).json()) as PolicyChangeAnswer;
    end(missed.length === 0 ? say('policySet') : say('policyMissed', missed.join(', ')));
  };
  const show = (plan: PolicyPlan): VNode => {
    const { next } = plan;
    return html`<p>${say('nowIs')} ${meaningOf(plan.now, replicas, say)}</p>
      <p>${next === undefined ? say('asConfigured') : `${say('thenIs')} ${meaningOf(next, replicas, say)}`}</p>
      <p class="dim">${say('policyHolds')} ${next !== undefined && next.w > plan.now.w && say('policyEarlier')}</p>`;
  };
  const shown = { wish, say, carryOut, show, command: commandOf(now), typed: '', leave: () => end('') };
  return html`<${Planned} ...${shown}>
    <${Field} ...${{ label: say('prefix'), value: prefix, change: setPrefix, placeholder: say('allOthers') }} />
    ${
      policy !== undefined &&
      html`<${Field} ...${{ label: say('policy'), value: policy, change: setPolicy, list: 'presets' }} />
        <datalist id="presets">${presets.map((each) => html`<option key=${each} value=${each} />`)}</datalist>`
    }
  <//>`;
}
