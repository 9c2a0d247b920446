/** Membership changes: add, decommission or remove a node, or change its weight. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { formatBytes, formatDuration } from '../src/base/format.ts';
import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import type { TopologyPlan } from '../src/http/api/topology-plan.ts';
import { machineOf } from '../src/ring/machines.ts';
import { ChangePreview, type ChangeRequest, Field, send } from './change-preview.ts';
import { type MessageId, phrase, type Say, type Translated } from './messages.ts';
import { type Notice, NoticeView } from './notice.ts';
import { Change, type ViewProps } from './overview.ts';
import { describeError, describeWarning } from './problems.ts';
import { unavailableNodes, useTopology } from './ring.ts';
import { useSingleAction } from './single-action.ts';

/** A membership change that is being edited and has not been submitted. */
interface ChangeDraft {
  readonly kind: 'join' | 'leave' | 'remove' | 'weight';
  /** The member's id; empty for `join`. */
  readonly id: string;
}

export function Members(props: ViewProps): VNode {
  const { overview, say } = props;
  const topology = useTopology(props);
  const [intent, setIntent] = useState<ChangeDraft | undefined>(undefined);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);
  const [isCancelling, runAlone] = useSingleAction();
  if (topology === undefined) return html`<p class="dim">${say('loading')}</p>`;
  const { phase, partitions } = topology;
  const members = [...Map.groupBy(topology.members, ({ id }) => machineOf(id)).values()].map((processes) => ({
    ...processes[0]!,
    replicas: processes.reduce((sum, { replicas }) => sum + replicas, 0),
  }));
  const mayChange = overview.locked === undefined;
  const away = new Set(unavailableNodes(overview));
  for (const { id, own } of overview.nodes) if (own !== undefined) away.delete(machineOf(id));
  const end = (text?: Translated): void => {
    setNotice(text && { text });
    setIntent(undefined);
  };
  const cancel = (): Promise<void> =>
    send({ path: 'v1/topology/cancel', method: 'POST' }).then(
      () => setNotice({ text: phrase('changeCancelled') }),
      (error: unknown) => setNotice(describeError(error)),
    );
  const button = (word: MessageId, kind: ChangeDraft['kind'], id: string): VNode =>
    html`<button class="plain" disabled=${phase !== 'steady'} onClick=${() => setIntent({ kind, id })}>
      ${say(word)}
    </button>`;
  return html`<${Change} ...${props} />
    <section class="table members" aria-label=${say('members')}>
      <h2>${say('members')}</h2>
      <${NoticeView} ...${{ notice, say }} />
      <table>
        <thead>
          <tr><th>${say('node')}</th><th>${say('weightWord')}</th><th>${say('holds')}</th><th></th></tr>
        </thead>
        <tbody>
          ${members.map(
            ({ id, weight, replicas, zone }) => html`<tr key=${id} data-member=${id}>
              <th>
                ${id}${' '}
                <small>${topology.zones.length > 1 && say('zone', zone)} ${away.has(id) && say('down')}</small>
              </th>
              <td>${weight}</td>
              <td>${formatShare(replicas, partitions)}</td>
              <td class="actions">
                ${mayChange && button('setWeight', 'weight', id)}
                ${mayChange && (away.has(id) ? button('removeIt', 'remove', id) : button('decommission', 'leave', id))}
              </td>
            </tr>`,
          )}
        </tbody>
      </table>
      <p class="buttons">
        ${mayChange && button('addNode', 'join', '')}
        ${mayChange && (phase === 'enrol' || phase === 'copy') && html`<button disabled=${isCancelling} onClick=${() => runAlone(cancel)}>${say('cancelChange')}</button>`}
      </p>
      ${
        intent !== undefined &&
        html`<${ChangeForm} key=${`${intent.kind} ${intent.id}`} ...${{ intent, topology, overview, say, end }} />`
      }
    </section>`;
}

function formatShare(replicas: number, partitions: number): string {
  return `${Math.round((replicas / partitions) * 100)} %`;
}

type Fields = Readonly<Record<string, string>>;

const fieldLabels: Readonly<Record<string, MessageId>> = {
  id: 'newId',
  host: 'newHost',
  peerPort: 'newPort',
  zone: 'newZone',
  weight: 'newWeight',
};

function fieldsOf({ kind, id }: ChangeDraft, { members }: TopologyResponse): Fields {
  if (kind === 'weight') return { weight: String(members.find((each) => each.id === id)?.weight ?? 1) };
  if (kind !== 'join') return {};
  let number = members.length + 1;
  while (members.some((each) => each.id === `n${number}`)) number++;
  const port = Math.max(...members.map(({ peerPort = 0 }) => peerPort)) + 1;
  return { id: `n${number}`, host: '127.0.0.1', peerPort: String(port), zone: 'default', weight: '1' };
}

/** As in `dure node`, the Redis port is this far below the peer port, and the HTTP port this far above it. */
const portStep = 1000;

/** Returns the API request for a change, and the equivalent CLI command. */
function requestOf({ kind, id }: ChangeDraft, fields: Fields): [request: ChangeRequest, command: string] {
  const { host = '', zone = '', weight = '' } = fields;
  const command = `npx dure node ${kind} ${kind === 'join' ? fields.id : id}`;
  const at = `--node ${location.host}`;
  const path = `v1/nodes/${encodeURIComponent(id)}/${kind}?`;
  if (kind === 'weight') {
    return [{ path, method: 'PUT', body: { weight: Number(weight) } }, `${command} ${weight} ${at}`];
  }
  if (kind !== 'join') return [{ path, method: 'POST' }, `${command} ${at}`];
  const peerPort = Number(fields.peerPort);
  const ports = { peerPort, respPort: peerPort - portStep, httpPort: peerPort + portStep };
  const body = { id: fields.id, host, ...ports, zone, weight: Number(weight) };
  const options = `--host ${host} --peer-port ${peerPort} --zone ${zone} --weight ${weight}`;
  return [{ path: 'v1/nodes?', method: 'POST', body }, `${command} ${options} ${at}`];
}

interface ChangeFormProps extends Pick<ViewProps, 'overview' | 'say'> {
  readonly intent: ChangeDraft;
  readonly topology: TopologyResponse;
  readonly end: (text?: Translated) => void;
}

function ChangeForm({ intent, topology, overview, say, end }: ChangeFormProps): VNode {
  const { kind, id } = intent;
  const [fields, setFields] = useState(() => fieldsOf(intent, topology));
  // `dure dev` starts the new node itself. Otherwise the operator enters its address here and then starts it.
  const isDevCluster = kind === 'join' && overview.dev !== undefined;
  const [request, command] = requestOf(intent, fields);
  const execute = async (): Promise<void> => {
    await send(isDevCluster ? { path: 'app/nodes', method: 'POST', body: { treatment: 'add' } } : request);
    end(
      kind === 'join' && !isDevCluster ? phrase('startIt', startCommand(fields, topology)) : phrase('begun'),
    );
  };
  const shown = {
    request,
    say,
    execute,
    command: isDevCluster ? `npx dure dev --nodes ${topology.members.length + 1}` : command,
    typed: kind === 'remove' ? id : '',
    show: (plan: TopologyPlan) => html`<${Plan} ...${{ plan, say }} />`,
    leave: () => end(),
  };
  return html`<${ChangePreview} ...${shown}>
    <h3>${say(kind, kind === 'join' ? fields.id! : id)}</h3>
    ${
      !isDevCluster &&
      Object.entries(fields).map(([name, value]) => {
        const change = (text: string): void => setFields({ ...fields, [name]: text });
        return html`<${Field} key=${name} ...${{ label: say(fieldLabels[name]!), value, change }} />`;
      })
    }
  <//>`;
}

/** Returns the command that starts a newly added node on its machine. */
function startCommand({ id, host, peerPort, zone }: Fields, { cluster }: TopologyResponse): string {
  const port = Number(peerPort);
  const ports = `--ports-resp ${port - portStep} --ports-peer ${port} --ports-http ${port + portStep}`;
  return `npx dure start --node-id ${id} --cluster-name ${cluster} --host ${host} --zone ${zone} ${ports} --join http://${location.host}`;
}

function Plan({ plan, say }: { readonly plan: TopologyPlan; readonly say: Say }): VNode {
  const { copies, bytes, msLeast, members, partitions, warnings } = plan;
  const time = formatDuration(Math.max(1000, msLeast));
  return html`<p>${copies === 0 ? say('nothingMoves') : say('moves', copies, formatBytes(bytes), time)}</p>
    <ul>
      ${members
        .filter(({ replicas, next }) => replicas !== next.replicas)
        .map(
          ({ id, replicas, next }) => html`<li key=${id}>
            <b>${id}</b>: ${say('holdsThen', formatShare(replicas, partitions), formatShare(next.replicas, partitions))}
          </li>`,
        )}
    </ul>
    ${warnings.map((warning) => html`<${NoticeView} ...${{ notice: describeWarning(warning), isAlert: true, say }} />`)}`;
}
