/**
 * What programs, scripts and dashboards of users hold on to, as a running node and the command line show it: commands,
 * settings, flags, HTTP, metrics, exports. `test/fixtures/released/COMMIT/surface.json` is that of a release.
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

/** As COMMAND tells it. */
export interface CommandSurface {
  readonly arity: number;
  readonly flags: readonly string[];
  /** Places of the first and the last key, and the step between two. */
  readonly keys: readonly number[];
}

/** Each a fact by itself, so that what is missing can be named. */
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
  /** One that is accepted: the default, where it is a value. */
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

/** What of the release is not there any more. */
export function missing(released: readonly string[], present: readonly string[]): string[] {
  const there = new Set(present);
  return released.filter((fact) => !there.has(fact));
}

/** Fails if there is anything, and names it. @param loss what it means for users */
export function assertNothingLost(lost: readonly string[], loss: string): void {
  if (lost.length > 0) assert.fail(`${loss}:\n  ${lost.join('\n  ')}`);
}

/** Whether a command takes every number of words that it took. */
function takes(now: number, then: number): boolean {
  return now < 0 ? -now <= Math.abs(then) : now === then;
}

/** Flags that the releases reported wrongly. Redis 7.2 allows WAIT in scripts; no program can depend on its refusal. */
const correctedFlags: Readonly<Record<string, readonly string[]>> = { wait: ['noscript'] };

/** What clients that go by COMMAND, or were written for the release, would find otherwise. */
export function commandsLost(released: LiveSurface['commands'], present: LiveSurface['commands']): string[] {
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

/** The names of fields in JSON, at every depth; what stands under a name that a user chose is left out. */
function fieldsOf(value: unknown, path: string, found: Set<string>): void {
  if (Array.isArray(value)) for (const each of value) fieldsOf(each, `${path}[]`, found);
  else if (typeof value === 'object' && value !== null) {
    for (const [name, inner] of Object.entries(value)) {
      const place = path === '' ? name : `${path}.${name}`;
      found.add(place);
      fieldsOf(inner, place, found);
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

/** What a program that was written by the OpenAPI document relies on. */
function operationsIn(document: Document): Set<string> {
  const found = new Set<string>();
  const walk = (schema: Schema | undefined, say: (what: string) => void, path = '', depth = 0): void => {
    if (schema === undefined || depth > 12) return;
    const { $ref, properties = {}, items } = schema;
    if ($ref !== undefined) walk(document.components.schemas[$ref.split('/').at(-1)!], say, path, depth + 1);
    for (const [name, inner] of Object.entries(properties)) {
      say(`${path}${name}`);
      if (schema.required?.includes(name) !== true) say(`${path}${name}?`);
      walk(inner, say, `${path}${name}.`, depth + 1);
    }
    walk(items, say, `${path}[].`, depth + 1);
    for (const each of [...(schema.oneOf ?? []), ...(schema.anyOf ?? []), ...(schema.allOf ?? [])])
      walk(each, say, path, depth + 1);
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

/** What the nodes show, all of them together. */
export async function liveSurface(nodes: Nodes): Promise<LiveSurface> {
  const [replies, status, metrics] = [new Set<string>(), new Set<string>(), new Set<string>()];
  let commands: Record<string, CommandSurface> = {};
  let http: Set<string> = new Set();
  for (const [name, terminal] of nodes.terminals) {
    const page = async (path: string): Promise<string> => (await fetch(nodes.url(name, path))).text();
    commands = commandsIn((await terminal.ask('COMMAND')).reply);
    for (const question of ['INFO', 'CLUSTER INFO']) {
      const { reply } = await terminal.ask(...question.split(' '));
      for (const [, field] of text(reply).matchAll(/^([^#:\r\n]+):/gm)) replies.add(`${question} ${field}`);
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
    ['metrics', 'dashboards and alerts that are made of this would be empty'],
    ['http', 'programs that were written by the OpenAPI document would fail'],
  ] as const;
  assertNothingLost(commandsLost(released.commands, present.commands), 'Redis clients would fail');
  // Some figures are there only once the nodes have known each other for a while.
  const isWhole = (): boolean =>
    groups.every(([group]) => missing(released[group], present[group]).length === 0);
  for (let tries = 0; tries < 60 && !isWhole(); tries++) {
    await delay(500);
    present = await liveSurface(nodes);
  }
  for (const [group, loss] of groups) assertNothingLost(missing(released[group], present[group]), loss);
}

/** Reads the help of every command, each told by the help of the one above it, in one process. */
const helpReader = `
const cli = process.argv[1];
const write = process.stdout.write.bind(process.stdout);
let heard = '';
process.stdout.write = (text) => { heard += text; return true; };
let turn = 0;
const found = [];
const read = async (words) => {
  heard = '';
  process.argv = [process.execPath, 'dure', ...words, '--help'];
  await import(cli + '?' + turn++);
  const help = heard;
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

/** Those of its base classes included. */
function methodsOf(value: unknown): string[] {
  const methods = new Set<string>();
  let prototype: object | null = typeof value === 'function' ? (value.prototype as object) : null;
  for (; prototype && !builtIn.has(prototype); prototype = Object.getPrototypeOf(prototype))
    for (const name of Object.getOwnPropertyNames(prototype)) methods.add(name);
  methods.delete('constructor');
  return [...methods];
}
