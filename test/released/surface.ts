/**
 * The public interface on which users' programs and dashboards depend: commands, settings, flags, HTTP routes, metrics
 * and exports. It is read from running nodes and from the command line. `test/fixtures/released/COMMIT/surface.json` is
 * that of a release.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { type RespValue, SimpleString } from '../../src/resp/value.ts';
import { DURE } from '../support/process.ts';
import { delay } from '../support/wait.ts';
import type { Nodes } from './nodes.ts';
import { fixtureOf, type Release } from './package.ts';
import type { Modules } from './programs.ts';

/** As `COMMAND` reports it. */
export interface CommandSurface {
  readonly arity: number;
  readonly flags: readonly string[];
  /** The positions of the first and the last key, and the step between keys. */
  readonly keys: readonly number[];
}

/** Each entry is one fact, so that a failure can name the missing ones. */
export interface LiveSurface {
  readonly commands: Readonly<Record<string, CommandSurface>>;
  /** `INFO connected_clients`. */
  readonly replies: readonly string[];
  /** `PUT /v1/keys/{key} takes ttl`. */
  readonly http: readonly string[];
  /** `members[].id` */
  readonly status: readonly string[];
  /** `dure_hints{peer}` */
  readonly metrics: readonly string[];
}

export interface SettingSurface {
  readonly flag: string;
  readonly variable: string;
  /** A valid value: the default, if there is one. */
  readonly value: unknown;
}

export interface Surface extends LiveSurface {
  readonly settings: Readonly<Record<string, SettingSurface>>;
  readonly autoscale: Readonly<Record<string, SettingSurface>>;
  /** `dure node weight --json` */
  readonly commandLine: readonly string[];
  /** `dure/client connect function` */
  readonly exports: readonly string[];
  /** What the nodes of `sites.tar.br` and of `size-limit.tar.br` show in addition. */
  readonly withSites?: LiveSurface;
  readonly withSizeLimit?: LiveSurface;
}

export function readSurface(release: Release): Surface {
  return JSON.parse(readFileSync(fixtureOf(release, 'surface.json'), 'utf8')) as Surface;
}

/** Returns the facts of the release that no longer hold. */
export function missing(released: readonly string[], present: readonly string[]): string[] {
  const known = new Set(present);
  return released.filter((fact) => !known.has(fact));
}

/** Fails unless `lost` is empty. @param loss the consequence for users */
export function assertNothingLost(lost: readonly string[], loss: string): void {
  if (lost.length > 0) assert.fail(`${loss}:\n  ${lost.join('\n  ')}`);
}

/** Returns true if the arity `now` accepts every argument count that `then` did. */
function takes(now: number, then: number): boolean {
  return now < 0 ? -now <= Math.abs(then) : now === then;
}

/** Flags that the releases reported wrongly. Redis 7.2 allows WAIT in scripts; no program can depend on its refusal. */
const correctedFlags: Readonly<Record<string, readonly string[]>> = { wait: ['noscript'] };

/** Returns the incompatible changes to commands. */
function commandsLost(released: LiveSurface['commands'], present: LiveSurface['commands']): string[] {
  const lost: string[] = [];
  for (const [name, { arity, flags, keys }] of Object.entries(released)) {
    const now = present[name];
    if (now === undefined) lost.push(`${name} is gone`);
    else {
      if (!takes(now.arity, arity)) lost.push(`${name} had arity ${arity}, and has ${now.arity}`);
      for (const flag of missing(flags, [...now.flags, ...(correctedFlags[name] ?? [])]))
        lost.push(`${name} is not marked ${flag} any more`);
      if (now.keys.join() !== keys.join())
        lost.push(`${name} had its keys at ${keys}, and has them at ${now.keys}`);
    }
  }
  return lost;
}

function text(value: unknown): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  return value instanceof SimpleString ? value.text : String(value);
}

function commandsIn(reply: RespValue): Record<string, CommandSurface> {
  const found: Record<string, CommandSurface> = {};
  for (const row of reply as unknown as unknown[][]) {
    const [name, arity, flags, first, last, step, , , , inner] = row;
    const keys = [first, last, step] as number[];
    found[text(name)] = { arity: arity as number, flags: (flags as unknown[]).map(text).sort(), keys };
    if (Array.isArray(inner)) Object.assign(found, commandsIn(inner as RespValue));
  }
  return found;
}

/** Adds the paths of all fields in a JSON value to `found`. */
function fieldsOf(value: unknown, path: string, found: Set<string>): void {
  if (Array.isArray(value)) for (const each of value) fieldsOf(each, `${path}[]`, found);
  else if (typeof value === 'object' && value !== null) {
    for (const [name, inner] of Object.entries(value)) {
      const fieldPath = path === '' ? name : `${path}.${name}`;
      found.add(fieldPath);
      fieldsOf(inner, fieldPath, found);
    }
  }
}

interface Schema {
  readonly $ref?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly enum?: readonly unknown[];
  readonly items?: Schema;
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  readonly allOf?: readonly Schema[];
}

interface Operation {
  readonly parameters?: readonly {
    readonly name: string;
    readonly in: string;
    readonly required?: boolean;
  }[];
  readonly requestBody?: {
    readonly required?: boolean;
    readonly content: Readonly<Record<string, { readonly schema: Schema }>>;
  };
  readonly responses: Readonly<
    Record<
      string,
      { readonly headers?: object; readonly content?: Readonly<Record<string, { readonly schema: Schema }>> }
    >
  >;
}

interface Document {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** Returns the facts on which a client that was generated from the OpenAPI document relies. */
function operationsIn(document: Document): Set<string> {
  const found = new Set<string>();
  const walk = (schema: Schema | undefined, add: (what: string) => void, path = '', depth = 0): void => {
    if (schema === undefined || depth > 12) return;
    const { $ref, properties = {}, items } = schema;
    if ($ref !== undefined) walk(document.components.schemas[$ref.split('/').at(-1)!], add, path, depth + 1);
    for (const [name, inner] of Object.entries(properties)) {
      add(`${path}${name}`);
      if (schema.required?.includes(name) !== true) add(`${path}${name}?`);
      walk(inner, add, `${path}${name}.`, depth + 1);
    }
    walk(items, add, `${path}[].`, depth + 1);
    for (const each of [...(schema.oneOf ?? []), ...(schema.anyOf ?? []), ...(schema.allOf ?? [])])
      walk(each, add, path, depth + 1);
  };
  for (const [path, operations] of Object.entries(document.paths)) {
    for (const [method, operation] of Object.entries(operations)) {
      if (operation.responses === undefined) continue;
      const name = `${method.toUpperCase()} ${path}`;
      for (const parameter of operation.parameters ?? []) {
        found.add(`${name} takes ${parameter.in} ${parameter.name}`);
        if (parameter.required !== true) found.add(`${name} goes without ${parameter.in} ${parameter.name}`);
      }
      if (operation.requestBody?.required !== true) found.add(`${name} goes without a body`);
      for (const [type, { schema }] of Object.entries(operation.requestBody?.content ?? {})) {
        found.add(`${name} takes ${type}`);
        walk(schema, (what) =>
          found.add(
            what.endsWith('?') ? `${name} goes without ${what.slice(0, -1)}` : `${name} takes ${what}`,
          ),
        );
      }
      for (const [status, { headers = {}, content = {} }] of Object.entries(operation.responses)) {
        if (!status.startsWith('2') && status !== '300') continue;
        found.add(`${name} answers ${status}`);
        for (const header of Object.keys(headers)) found.add(`${name} answers ${status} header ${header}`);
        for (const [type, { schema }] of Object.entries(content)) {
          found.add(`${name} answers ${status} ${type}`);
          walk(schema, (what) => {
            if (!what.endsWith('?')) found.add(`${name} answers ${status} ${what}`);
          });
        }
      }
    }
  }
  return found;
}

function metricsIn(page: string, found: Set<string>): void {
  for (const line of page.split('\n')) {
    const typed = /^# TYPE (\S+) (\S+)$/.exec(line);
    if (typed !== null) found.add(`${typed[1]} ${typed[2]}`);
    const sample = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? \S+$/.exec(line);
    if (sample === null) continue;
    const labels = [...(sample[2] ?? '').matchAll(/(\w+)="/g)].map(([, label]) => label!);
    if (labels.length > 0) found.add(`${sample[1]}{${labels.sort().join(',')}}`);
  }
}

/** Returns the union of the nodes' surfaces. */
export async function liveSurface(nodes: Nodes): Promise<LiveSurface> {
  const [replies, status, metrics] = [new Set<string>(), new Set<string>(), new Set<string>()];
  let commands: Record<string, CommandSurface> = {};
  let http: Set<string> = new Set();
  for (const [name, terminal] of nodes.terminals) {
    const page = async (path: string): Promise<string> => (await fetch(nodes.url(name, path))).text();
    commands = commandsIn((await terminal.ask('COMMAND')).reply);
    for (const command of ['INFO', 'CLUSTER INFO']) {
      const { reply } = await terminal.ask(...command.split(' '));
      for (const [, field] of text(reply).matchAll(/^([^#:\r\n]+):/gm)) replies.add(`${command} ${field}`);
    }
    const { reply: settings } = await terminal.ask('CONFIG', 'GET', '*');
    for (const [i, each] of (settings as unknown[]).entries())
      if (i % 2 === 0) replies.add(`CONFIG GET ${text(each)}`);
    for (const path of ['/health/live', '/health/ready', '/members', '/status']) {
      const answer = await fetch(nodes.url(name, path));
      replies.add(`GET ${path} ${answer.status}`);
      const fields = new Set<string>();
      fieldsOf(await answer.json(), '', fields);
      for (const field of fields) status.add(`${path} ${field}`);
    }
    metricsIn(await page('/metrics'), metrics);
    http = operationsIn(JSON.parse(await page('/openapi.json')) as Document);
  }
  const sorted = (set: Set<string>): string[] => [...set].sort();
  return {
    commands,
    replies: sorted(replies),
    http: sorted(http),
    status: sorted(status),
    metrics: sorted(metrics),
  };
}

/** Fails if the nodes lack anything that nodes of the release showed. */
export async function compareSurface(released: LiveSurface, nodes: Nodes): Promise<void> {
  let present = await liveSurface(nodes);
  const groups = [
    ['replies', 'scripts that read this from the Redis port would fail'],
    ['status', 'programs that watch nodes over HTTP would miss this'],
    ['metrics', 'dashboards and alerts that use this would be empty'],
    ['http', 'clients that were generated from the OpenAPI document would fail'],
  ] as const;
  assertNothingLost(commandsLost(released.commands, present.commands), 'Redis clients would fail');
  // Some metrics and fields appear only after the nodes have been connected for a while.
  const isComplete = (): boolean =>
    groups.every(([group]) => missing(released[group], present[group]).length === 0);
  for (let tries = 0; tries < 60 && !isComplete(); tries++) {
    await delay(500);
    present = await liveSurface(nodes);
  }
  for (const [group, loss] of groups) assertNothingLost(missing(released[group], present[group]), loss);
}

/** A script that reads the help of every command and subcommand in one process. */
const helpReader = `
const cli = process.argv[1];
const write = process.stdout.write.bind(process.stdout);
let output = '';
process.stdout.write = (text) => { output += text; return true; };
let count = 0;
const found = [];
const read = async (words) => {
  output = '';
  process.argv = [process.execPath, 'dure', ...words, '--help'];
  await import(cli + '?' + count++);
  const help = output;
  const name = ['dure', ...words].join(' ');
  found.push(name + ' ' + /^Usage: (.*)/m.exec(help)[1].split(' ').filter((word) => /^[<[]/.test(word) && !/options|command/.test(word)).join(' '));
  for (const [, short, flag, value] of help.matchAll(/^  (?:(-\\w), )?(--[\\w-]+)(?: ([<[])\\S+)?/gm)) {
    found.push(name + ' ' + flag + (value === undefined ? '' : value === '<' ? ' value' : ' [value]'));
    if (short !== undefined) found.push(name + ' ' + short);
  }
  const commands = help.split(/^Commands:$/m)[1] ?? '';
  for (const [, command] of commands.matchAll(/^  (\\w[\\w-]*)/gm)) if (command !== 'help') await read([...words, command]);
};
await read([]);
process.exitCode = 0;
write(JSON.stringify(found.map((each) => each.trim()).sort()));
`;

/** @param cli the module that the command runs, as a URL */
export function commandLineOf(cli: string): readonly string[] {
  const words = ['--input-type=module', '--eval', helpReader, '--', cli];
  return JSON.parse(execFileSync(process.execPath, words, { encoding: 'utf8' })) as string[];
}

export const presentCli: string = pathToFileURL(DURE[1]!).href;

export function exportsOf({ client, embed }: Modules): readonly string[] {
  const found: string[] = [];
  for (const [name, module] of Object.entries({ 'dure/client': client, dure: embed })) {
    for (const [key, value] of Object.entries(module)) {
      found.push(`${name} ${key} ${typeof value}`);
      for (const method of methodsOf(value)) found.push(`${name} ${key}.${method}`);
    }
  }
  return found.sort();
}

const builtIn: ReadonlySet<object> = new Set([Object.prototype, Error.prototype, Function.prototype]);

/** Includes the methods of base classes. */
function methodsOf(value: unknown): string[] {
  const methods = new Set<string>();
  let prototype: object | null = typeof value === 'function' ? (value.prototype as object) : null;
  for (; prototype && !builtIn.has(prototype); prototype = Object.getPrototypeOf(prototype))
    for (const name of Object.getOwnPropertyNames(prototype)) methods.add(name);
  methods.delete('constructor');
  return [...methods];
}
