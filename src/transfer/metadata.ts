/**
 * Reads what a cluster holds besides keys: policies, users (with password hashes only) and function libraries.
 *
 * The result is plain JSON data. Every string in it is a `ByteString`, since prefixes, rules and Lua source need not be UTF-8.
 */

import { z } from 'zod';
import { type ByteString, byteString } from '../base/bytes.ts';
import type { RespValue } from '../resp/value.ts';
import { DATABASE_COUNT } from '../ring/databases.ts';
import { type Cluster, PermissionError } from './cluster.ts';
import { TransferError } from './errors.ts';
import { itemsOf } from './replies.ts';

export interface PolicyRecord {
  readonly database: number;
  readonly prefix: ByteString;
  /** In the syntax of `DURE.POLICY SET`. */
  readonly policy: string;
}

/** A policy of a running cluster. Any origin but `run-time` means the configuration. */
export interface PolicyRule extends PolicyRecord {
  readonly origin: string;
}

export interface UserRecord {
  readonly name: ByteString;
  /** The rules as `ACL LIST` shows them. After concurrent changes there are several sets, and all of them apply. */
  readonly rules: readonly ByteString[];
}

export interface LibraryRecord {
  readonly name: ByteString;
  readonly source: ByteString;
}

/** A section is null if the user had no permission to read it. */
export interface ClusterMetadata {
  /** The policies that were set at run time. */
  readonly policies: readonly PolicyRecord[] | null;
  /** The other policies in effect: those of the configuration, and the default. */
  readonly configuredPolicies: readonly PolicyRecord[] | null;
  readonly users: readonly UserRecord[] | null;
  readonly functions: readonly LibraryRecord[] | null;
}

/** Begins the name of a user that exists only while a restore runs. Such a user is neither backed up nor compared. */
export const TEMPORARY_USER_PREFIX = 'dure-restore-';
const temporaryUserPattern = new RegExp(`^${TEMPORARY_USER_PREFIX}[0-9a-f]{16}$`);

const policiesSchema = z
  .array(
    z.object({
      database: z
        .int()
        .min(0)
        .max(DATABASE_COUNT - 1),
      prefix: z.string(),
      policy: z.string(),
    }),
  )
  .nullable();

export const clusterMetadataSchema: z.ZodType<ClusterMetadata> = z.object({
  policies: policiesSchema,
  configuredPolicies: policiesSchema,
  users: z.array(z.object({ name: z.string(), rules: z.array(z.string()).min(1) })).nullable(),
  functions: z.array(z.object({ name: z.string(), source: z.string() })).nullable(),
});

/** Reads all sections. Those that the user may not read are left out, with one warning. */
export async function readClusterMetadata(
  cluster: Cluster,
  warn: (message: string) => void,
): Promise<ClusterMetadata> {
  const denied = new Map<string, string>();
  const permitted = <T>(reading: Promise<T>, section: string, rules: string): Promise<T | null> =>
    reading.catch((error: unknown) => {
      if (!(error instanceof PermissionError)) throw error;
      denied.set(section, rules);
      return null;
    });
  const policies = await permitted(readPolicies(cluster), 'policies', '+select +dure.policy|list');
  const users = await permitted(readUsers(cluster), 'users', '+acl|list');
  const functions = await permitted(readFunctions(cluster), 'functions', '+function|list');
  if (denied.size > 0) {
    warn(
      `${[...denied.keys()].join(', ')} are left out, because user ${cluster.user} may not read them. ` +
        `To include them: ACL SETUSER ${cluster.user} ${[...denied.values()].join(' ')}`,
    );
  }
  const recordsOf = (isRunTime: boolean): PolicyRecord[] | null =>
    policies?.flatMap(({ origin, ...record }) => ((origin === 'run-time') === isRunTime ? record : [])) ??
    null;
  return {
    policies: recordsOf(true),
    configuredPolicies: recordsOf(false),
    users,
    functions,
  };
}

/** @throws PermissionError, as do `readUsers` and `readFunctions` */
export async function readPolicies(cluster: Cluster): Promise<PolicyRule[]> {
  const rules: PolicyRule[] = [];
  let clusterDefault = '';
  for (let database = 0; database < DATABASE_COUNT; database++) {
    const [reply] = await cluster.pipeline([['DURE.POLICY', 'LIST']], database);
    for (const fields of itemsOf(reply, 'DURE.POLICY LIST failed').map(fieldsOf)) {
      const prefix = textOf(fields.get('prefix'));
      const named = textOf(fields.get('policy'));
      // With one replica, EL and EC are the same quorums. EC keeps their guarantees in a larger cluster.
      const policy = cluster.replicas === 1 ? named.replace('/EL', '/EC') : named;
      const origin = textOf(fields.get('origin'));
      if (prefix === '') {
        // A database without a default of its own lists that of the cluster.
        const identity = `${policy} ${origin} ${fields.get('set-at')}`;
        if (database === 0) clusterDefault = identity;
        else if (identity === clusterDefault) continue;
      }
      rules.push({ database, prefix, policy, origin });
    }
  }
  return rules;
}

export async function readUsers(cluster: Cluster): Promise<UserRecord[]> {
  return (await readAllUsers(cluster)).filter(({ name }) => !temporaryUserPattern.test(name));
}

/** Returns the names of the users that restores have created for themselves. */
export async function readTemporaryUsers(cluster: Cluster): Promise<string[]> {
  return (await readAllUsers(cluster))
    .map(({ name }) => name)
    .filter((name) => temporaryUserPattern.test(name));
}

async function readAllUsers(cluster: Cluster): Promise<UserRecord[]> {
  const users = new Map<ByteString, ByteString[]>();
  for (const line of itemsOf(await cluster.call(['ACL', 'LIST']), 'ACL LIST failed')) {
    const [, name = '', ...rules] = textOf(line).split(' ');
    users.set(name, [...(users.get(name) ?? []), rules.join(' ')]);
  }
  return [...users].map(([name, rules]) => ({ name, rules }));
}

export async function readFunctions(cluster: Cluster): Promise<LibraryRecord[]> {
  return itemsOf(await cluster.call(['FUNCTION', 'LIST', 'WITHCODE']), 'FUNCTION LIST failed')
    .map(fieldsOf)
    .map((fields) => ({
      name: textOf(fields.get('library_name')),
      source: textOf(fields.get('library_code')),
    }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Converts a map, which RESP2 sends as an array of names and values. */
function fieldsOf(reply: RespValue): Map<string, RespValue | undefined> {
  const items = itemsOf(reply, 'reading the metadata failed');
  const fields = new Map<string, RespValue | undefined>();
  for (let at = 0; at < items.length; at += 2) fields.set(textOf(items[at]), items[at + 1]);
  return fields;
}

function textOf(reply: RespValue | undefined): ByteString {
  if (reply instanceof Uint8Array) return byteString(reply);
  throw new TransferError('reading the metadata failed: unexpected reply');
}
