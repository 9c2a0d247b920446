/**
 * Checks the final topology. All nodes have the same epoch and table. Every partition has N distinct replicas
 * (or all members, if there are fewer), in as many zones as possible. No row is orphaned. No two nodes ever
 * had different topologies for one epoch, which the cluster checks at each tick.
 */

import { replicaCountOf } from '../../src/ring/sites.ts';
import type { Topology } from '../../src/topology/topology.ts';
import type { Finding, RunRecord } from './oracle.ts';

export function checkTopology(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const report = (text: string): void => void findings.push({ oracle: 'topology', text });
  const first = run.topologies[0];
  if (first === undefined) return [];
  for (const text of run.epochConflicts) report(text);
  const { topology } = first;
  for (const { node, topology: other } of run.topologies) {
    if (other.epoch !== topology.epoch) {
      report(`${first.node} is at epoch ${topology.epoch}, ${node} at ${other.epoch}`);
    } else if (other.phase !== topology.phase || !other.read.equals(topology.read)) {
      report(`${first.node} and ${node} have different tables of epoch ${topology.epoch}`);
    }
  }
  if (topology.phase !== 'steady') report(`a topology change is still in progress: phase ${topology.phase}`);
  for (const text of run.orphans) report(text);
  if (!topology.hasSites) return [...findings, ...checkPlacement(topology, run.plan.n)];
  for (const site of topology.read.sites.filter(({ role }) => role !== 'new'))
    findings.push(...checkPlacement(topology.ofSite(site.name)!, replicaCountOf(site, run.plan.n)));
  return findings;
}

function checkPlacement(topology: Topology, n: number): Finding[] {
  const { read, members } = topology;
  const findings: Finding[] = [];
  const zoneOf = new Map(members.map(({ id, zone }) => [id, zone]));
  const owners = Math.min(n, members.length);
  const zones = Math.min(owners, new Set(zoneOf.values()).size);
  for (let partition = 0; partition < read.partitionCount; partition++) {
    const list = read.preferenceListOfPartition(partition);
    const isComplete = new Set(list).size === owners && list.every((id) => topology.has(id));
    const spread = new Set(list.map((id) => zoneOf.get(id))).size;
    if (isComplete && spread === zones) continue;
    const text = `partition ${partition} is held by ${list.join(', ')} in ${spread} zones; expected ${owners} members in ${zones}`;
    findings.push({ oracle: 'topology', text });
    if (findings.length === 5) break;
  }
  return findings;
}
