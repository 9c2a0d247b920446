/**
 * Loads, validates and resolves a node's configuration.
 *
 * All problems are reported at once, each with its location and the expected value. Each setting is therefore
 * parsed independently, and checks across settings run on those that parsed. A configuration is returned only
 * if there are no problems.
 */

import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { type JoinToken, readToken } from '../../adapters/pki/join-token.ts';
import { formatAddress } from '../../base/address.ts';
import { type ByteString, utf8ByteString } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { eventClassesOf } from '../../node/api/events.ts';
import { type Policy, PolicyTable } from '../../policy/policy.ts';
import { type PolicySpec, resolvePolicy } from '../../policy/policy-text.ts';
import { databasePrefix } from '../../ring/databases.ts';
import type { Site } from '../../ring/sites.ts';
import { budgetWarning, machineBudgetOf, withinBudget } from './memory-budget.ts';
import { processCountOf, processesProblem, processesWarnings } from './processes.ts';
import {
  type HttpConfig,
  type Issue,
  keysAt,
  type LimitsConfig,
  type LogConfig,
  type MemberConfig,
  type PolicyRuleConfig,
  type RawConfig,
  readTree,
  type StorageConfig,
} from './schema.ts';
import { emptySecuritySettings } from './security.ts';
import { bootstrapSites, checkSites } from './sites.ts';
import { type ConfigProblem, type MergedSources, mergeSources, type Sources, suggestion } from './sources.ts';
import { decodedText, withoutLineEnd } from './text.ts';
import { checkTls, type PeerFiles, peerFilesOf, type TlsFiles, tlsFilesOf } from './tls.ts';
import { HTTPS_PREFIX, type Report, resolveFrom } from './values.ts';

/** A validated configuration. */
export interface NodeConfig {
  readonly nodeId: string;
  readonly clusterName: string;
  /** An absolute path. */
  readonly dataDir: string;
  /** Address to listen on. */
  readonly bind: string;
  /** This node's entry in `members`. */
  readonly self: MemberConfig;
  /** The configured number of processes of the machine. */
  readonly processes: number;
  /** `self.respPort`, except for the first of several processes, whose supervisor listens there. */
  readonly respListenPort: number;
  /** The bootstrap members, including this node. Superseded once a topology is stored. */
  readonly members: readonly MemberConfig[];
  /**
   * HTTP addresses (`host:port`) of members to send a join request to, if this node is not yet in a cluster.
   */
  readonly join: readonly string[];
  /** True if `join` named an address with `https://`. The node then asks every member over HTTPS only. */
  readonly isJoinHttps: boolean;
  /** Used to obtain a certificate from the cluster being joined. */
  readonly joinToken: JoinToken | undefined;
  /** True if the node creates a cluster by itself whenever its directory is empty; see `src/main/process/standalone.ts`. */
  readonly isStandalone: boolean;
  readonly partitions: number;
  /** The configured replication factor N. A cluster with fewer members keeps one replica on each. */
  readonly replicas: number;
  /** The sites at bootstrap. Empty if the members name none. */
  readonly sites: readonly Site[];
  readonly policy: Policy;
  /** False if `policy` is the built-in default. */
  readonly isPolicyNamed: boolean;
  /** The policies as written, before N is applied; see `policyTableOf`. */
  readonly policySpec: PolicySpec;
  readonly policyRuleSpecs: readonly PolicyRuleConfig[];
  /** Keyspace event classes; see `src/node/api/events.ts`. */
  readonly notifyKeyspaceEvents: number;
  readonly crossSlot: RawConfig['crossSlot'];
  /** One process's share of `limits.memoryBudgetBytes`. It has been applied to the sizes in `storage` and `limits`. */
  readonly memoryBudgetBytes: number;
  readonly storage: StorageConfig;
  readonly limits: LimitsConfig;
  readonly http: HttpConfig;
  /** Undefined if clients cannot use TLS. Paths are absolute. */
  readonly tls: TlsFiles | undefined;
  /** If undefined, the cluster's own CA is used, if it has one. Paths are absolute. */
  readonly peers: PeerFiles | undefined;
  /** Whether plaintext peer connections are allowed; undefined if not configured. */
  readonly insecure: boolean | undefined;
  readonly password: string | undefined;
  /** See `src/users/protected-mode.ts`. */
  readonly protectedMode: boolean;
  readonly log: LogConfig;
  /** Absolute path of the configuration file. */
  readonly file: string | undefined;
}

export interface LoadedConfig {
  /** Undefined if there are problems. */
  readonly config: NodeConfig | undefined;
  readonly problems: readonly ConfigProblem[];
  readonly warnings: readonly string[];
}

/**
 * Loads a configuration. Never throws and starts nothing.
 * @param runningOf returns the number of processes that divide the memory, if that may exceed `processes`
 */
export function loadConfig(sources: Sources, runningOf?: (config: NodeConfig) => number): LoadedConfig {
  const merged = mergeSources(sources);
  const { values: read, issues } = readTree(merged.tree);
  const { values, ...joining } = withJoin(read, merged);
  const problems = [...merged.problems, ...issues.map((issue) => problemOf(issue, merged))];
  const report: Report = (path, message) => void problems.push({ where: merged.whereOf(path), message });
  const hasUnreadableSource = merged.problems.length > 0;
  const members = hasUnreadableSource ? undefined : membersOf(values, report);
  const warnings = [...merged.warnings];
  checkPolicies(values, members, report, (path, message) =>
    warnings.push(`${merged.whereOf(path)}: ${message}`),
  );
  if (values.limits !== undefined) checkLimits(values.limits, report);
  checkTls(values.tls, values.peers, report);
  const password = passwordOf(values, sources.file, report);
  const empty = emptySecuritySettings(merged, sources.file);
  // Report only the empty value: other problems at the same location follow from it.
  const all = [...empty, ...problems.filter(({ where }) => !empty.some((each) => each.where === where))];
  if (all.length > 0) return { config: undefined, problems: all, warnings };
  const raw = { ...(values as RawConfig), password };
  const whole = { ...complete(raw, members!, merged, sources), ...joining };
  const message = processesProblem(whole.processes, whole.self, whole.members);
  if (message !== undefined)
    return { config: undefined, problems: [{ where: merged.whereOf(['processes']), message }], warnings };
  const isGiven = (section: string, name: string): boolean =>
    (Object(merged.tree[section])[name] ?? undefined) !== undefined;
  const running = runningOf?.(whole) ?? whole.processes;
  const config = { ...whole, ...withinBudget(raw.storage, raw.limits, isGiven, running) };
  const overBudget = budgetWarning(config, running);
  if (overBudget !== undefined) warnings.push(overBudget);
  return {
    config,
    problems: [],
    warnings: [...warnings, ...processesWarnings(config.processes, config.memoryBudgetBytes)],
  };
}

/** Reduces `join` to addresses without a scheme. A join token gives its members' addresses, and the default cluster name. */
function withJoin(values: Partial<RawConfig>, merged: MergedSources): JoinRead {
  if (values.join === undefined) return { values, joinToken: undefined, isJoinHttps: false };
  const joinToken = values.join.map(readToken).find((each) => each !== undefined);
  const isJoinHttps = values.join.some((word) => word.startsWith(HTTPS_PREFIX));
  const join = values.join.flatMap((word) => readToken(word)?.members ?? word.replace(HTTPS_PREFIX, ''));
  const clusterName = merged.tree.clusterName === undefined ? joinToken?.cluster : undefined;
  return {
    values: { ...values, join, ...(clusterName === undefined ? {} : { clusterName }) },
    joinToken,
    isJoinHttps,
  };
}

interface JoinRead extends Pick<NodeConfig, 'joinToken' | 'isJoinHttps'> {
  readonly values: Partial<RawConfig>;
}

/** Returns a rule's key prefix in stored form, including the database prefix. */
function storedPrefix({ database, prefix }: PolicyRuleConfig): ByteString {
  return databasePrefix(database) + utf8ByteString(prefix);
}

/** Builds the policy table for `n` replicas. R and W are capped at `n`, since the cluster may have shrunk. */
export function policyTableOf({ policySpec, policyRuleSpecs }: NodeConfig, n: number): PolicyTable {
  const capped = ({ r, w, ...rest }: PolicySpec): PolicySpec => ({
    ...rest,
    ...(r === undefined ? {} : { r: Math.min(r, n) }),
    ...(w === undefined ? {} : { w: Math.min(w, n) }),
  });
  const rules = policyRuleSpecs.map((rule) => {
    return { prefix: storedPrefix(rule), policy: resolvePolicy(capped(rule.policy), n) };
  });
  return new PolicyTable(resolvePolicy(capped(policySpec), n), rules, n);
}

/** Formats problems for the user, one per line. */
export function formatProblems(problems: readonly ConfigProblem[]): string {
  const count = problems.length === 1 ? '1 problem' : `${problems.length} problems`;
  const lines = problems.map(({ where, message }) => `  ${where}: ${message}`);
  return [`${count} in the configuration; nothing was started:`, ...lines].join('\n');
}

function problemOf(issue: Issue, merged: MergedSources): ConfigProblem {
  const message =
    issue.unknownKey === undefined
      ? issue.message
      : issue.message + suggestion(issue.unknownKey, keysAt(issue.path));
  const path = issue.unknownKey === undefined ? issue.path : [...issue.path, issue.unknownKey];
  return { where: merged.whereOf(path), message };
}

/** Returns the members, including this node, or undefined if a setting that they depend on is invalid. */
function membersOf(values: Partial<RawConfig>, report: Report): readonly MemberConfig[] | undefined {
  const { nodeId, members, ports } = values;
  if (nodeId === undefined || members === undefined || ports === undefined) return undefined;
  if (!('zone' in values) || !('weight' in values)) return undefined;
  if (members.length === 0) {
    const resp = ports.resp ?? 6371;
    const base = resp === 0 ? 6371 : resp;
    const peer = ports.peer ?? base + 1000;
    const http = ports.http ?? base + 2000;
    if (http > 65535 || peer > 65535) {
      report(
        ['ports', 'resp'],
        `expected a port that leaves room for +1000 and +2000, at most 63535; found ${resp}`,
      );
    }
    const host = values.host ?? '127.0.0.1';
    const self = {
      id: nodeId,
      host,
      respPort: resp,
      peerPort: peer,
      httpPort: http,
      zone: values.zone ?? 'default',
      ...(values.site === undefined ? {} : { site: values.site }),
      weight: values.weight ?? 1,
    };
    checkMembers([self], ['ports'], report);
    checkJoin(values, self, report);
    return [self];
  }
  checkMembers(members, ['members'], report);
  checkSites(values, members, report);
  const index = members.findIndex((member) => member.id === nodeId);
  if (index < 0) {
    const ids = members.map((member) => member.id);
    report(['nodeId'], `expected one of the members (${ids.join(', ')}); found "${nodeId}"`);
    return members;
  }
  const self = members[index]!;
  const checkAgrees = (path: readonly string[], given: unknown, field: keyof MemberConfig): void => {
    if (given === undefined || given === self[field]) return;
    const expected =
      self[field] === undefined
        ? `nothing, because members specifies no ${field} for "${nodeId}"`
        : `${self[field]}, as members specifies for "${nodeId}", or nothing`;
    report(path, `expected ${expected}; found ${given}`);
  };
  for (const key of ['resp', 'peer', 'http'] as const) checkAgrees(['ports', key], ports[key], `${key}Port`);
  for (const field of ['host', 'zone', 'site', 'weight'] as const) checkAgrees([field], values[field], field);
  checkJoin(values, self, report);
  return members;
}

/** Checks that a joining node has a peer port, and a member other than itself to contact. */
function checkJoin({ join = [] }: Partial<RawConfig>, self: MemberConfig, report: Report): void {
  if (join.length === 0) return;
  if (self.peerPort === 0) report(['join'], 'a node that joins a cluster needs a peer port; set ports.peer');
  const own = formatAddress(self.host, self.httpPort);
  if (join.every((address) => address === own)) {
    report(['join'], `expected other members than this node, which is at ${own}`);
  }
}

function checkMembers(members: readonly MemberConfig[], path: readonly string[], report: Report): void {
  const ids = new Set<string>();
  const addresses = new Map<string, string>();
  members.forEach((member, i) => {
    const at = path[0] === 'members' ? [...path, i] : [...path];
    if (ids.has(member.id))
      report([...at, 'id'], `"${member.id}" is the id of two members; each needs its own`);
    ids.add(member.id);
    for (const field of ['respPort', 'peerPort', 'httpPort'] as const) {
      if (member[field] === 0) continue;
      const address = `${member.host}:${member[field]}`;
      const name = `${field} of ${member.id}`;
      const other = addresses.get(address);
      if (other !== undefined)
        report([...at, field], `${address} is also the ${other}; each port needs its own`);
      addresses.set(address, name);
    }
  });
}

/**
 * Validates policies against the configured N, not the current member count, since the cluster may grow. An R
 * or W above the member count causes a warning, and requires all members until there are more.
 */
function checkPolicies(
  values: Partial<RawConfig>,
  members: readonly MemberConfig[] | undefined,
  report: Report,
  warn: Report,
): void {
  if (values.replicas === undefined || members === undefined) return;
  const n = values.replicas;
  // A joining node does not know the member count yet.
  const available = values.join !== undefined && values.join.length > 0 ? n : Math.min(n, members.length);
  const check = (spec: PolicySpec, path: readonly (string | number)[]): void => {
    for (const name of ['r', 'w'] as const) {
      const value = spec[name];
      if (value === undefined || value <= available) continue;
      const memberCount = available === 1 ? 'there is 1 member' : `there are ${available} members`;
      if (value > n) report(path, `expected ${name} from 1 to ${n} (replicas is ${n}); found ${value}`);
      else
        warn(path, `${name} is ${value} and ${memberCount}: until there are more, all of them are required`);
    }
    if ((spec.r ?? 1) > n || (spec.w ?? 1) > n) return;
    const resolved = caught(() => resolvePolicy(spec, n));
    if (resolved instanceof CodedError) report(path, resolved.message);
  };
  if (values.policy !== undefined) check(values.policy, ['policy']);
  const prefixes = new Set<string>();
  values.policies?.forEach((rule, i) => {
    check(rule.policy, ['policies', i]);
    const prefix = storedPrefix(rule);
    if (prefixes.has(prefix))
      report(['policies', i], `the prefix "${rule.prefix}" has two policies; keep one`);
    prefixes.add(prefix);
  });
}

function checkLimits(limits: LimitsConfig, report: Report): void {
  if (limits.silenceMaxMs < 2 * limits.heartbeatIntervalMs) {
    report(
      ['limits', 'silenceMaxMs'],
      `expected at least twice limits.heartbeatIntervalMs (${limits.heartbeatIntervalMs} ms), otherwise ` +
        `one late heartbeat marks a peer as down; found ${limits.silenceMaxMs} ms`,
    );
  }
  if (limits.outputBytesSoft > limits.outputBytesHard) {
    report(['limits', 'outputBytesSoft'], 'expected at most limits.outputBytesHard');
  }
  checkHorizons(limits, report);
}

/** Checks that the tombstone horizon's margin covers any write in flight, and that its alarm can clear. */
function checkHorizons(limits: LimitsConfig, report: Report): void {
  const { horizonMarginMs, horizonAlarmMs, horizonIntervalMs, requestTimeoutMs, clockOffsetMaxMs } = limits;
  if (horizonMarginMs < requestTimeoutMs + 2 * clockOffsetMaxMs) {
    report(
      ['limits', 'horizonMarginMs'],
      'expected at least limits.requestTimeoutMs and twice limits.clockOffsetMaxMs together, otherwise a ' +
        `write may be rejected as too late while it is in flight; found ${horizonMarginMs} ms`,
    );
  }
  if (horizonAlarmMs < horizonMarginMs + 2 * horizonIntervalMs) {
    report(
      ['limits', 'horizonAlarmMs'],
      'expected at least limits.horizonMarginMs and twice limits.horizonIntervalMs together, otherwise ' +
        `the alarm is always on; found ${horizonAlarmMs} ms`,
    );
  }
}

/**
 * Returns the password, given directly or in a file (as Docker and Kubernetes secrets are). Trailing line
 * ends are removed, since files and variables often have one by accident.
 */
function passwordOf(
  { password, passwordFile }: Partial<RawConfig>,
  file: string | undefined,
  report: Report,
): string | undefined {
  if (passwordFile === undefined) return password === undefined ? undefined : withoutLineEnd(password);
  const refuse = (message: string): undefined => void report(['passwordFile'], message);
  if (password !== undefined)
    return refuse(
      'there is a password too (in the setting "password", or in DURE_PASSWORD); keep one of the two',
    );
  const path = resolveFrom(file, passwordFile);
  try {
    const text = withoutLineEnd(decodedText(readFileSync(path)));
    if (text !== '' && !/[\n\ufffd]/.test(text)) return text;
    return refuse(`expected one line of text in UTF-8 in ${path}, the password`);
  } catch (error) {
    // A system error has the path, which may be the password itself, given to the wrong setting.
    const { code, message } = error as NodeJS.ErrnoException;
    return refuse(`the file cannot be read: ${code ?? message}`);
  }
}

function complete(
  values: RawConfig,
  members: readonly MemberConfig[],
  merged: MergedSources,
  sources: Sources,
): Omit<NodeConfig, 'joinToken' | 'isJoinHttps'> {
  const self = members.find((member) => member.id === values.nodeId)!;
  const memoryBudgetBytes = machineBudgetOf(values.limits);
  // A relative path is resolved against the configuration file's directory or, if it came from a flag or a
  // variable, against the working directory.
  const base = merged.isOverridden('dataDir') ? undefined : sources.file;
  return {
    nodeId: values.nodeId,
    clusterName: values.clusterName,
    dataDir: resolveFrom(base, values.dataDir),
    bind: values.bind ?? self.host,
    self,
    processes: processCountOf(values.processes, memoryBudgetBytes),
    respListenPort: self.respPort,
    members,
    join: values.join,
    isStandalone: values.standalone && values.join.length === 0 && members.length === 1,
    partitions: values.partitions,
    replicas: values.replicas,
    sites: bootstrapSites(values, members),
    notifyKeyspaceEvents: eventClassesOf(values.notifyKeyspaceEvents)!,
    crossSlot: values.crossSlot,
    policy: resolvePolicy(values.policy, values.replicas),
    isPolicyNamed:
      (merged.tree.policy ?? undefined) !== undefined ||
      values.policies.some((rule) => storedPrefix(rule) === ''),
    policySpec: values.policy,
    policyRuleSpecs: values.policies,
    memoryBudgetBytes,
    storage: values.storage,
    limits: values.limits,
    http: values.http,
    tls: tlsFilesOf(values.tls, sources.file),
    peers: peerFilesOf(values.peers, sources.file),
    insecure: values.insecure,
    password: values.password,
    protectedMode: values.protectedMode,
    log: values.log,
    file: sources.file === undefined ? undefined : resolve(sources.file),
  };
}
