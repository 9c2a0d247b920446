/**
 * Sets the policies, function libraries and users of a restore, before it loads any key.
 *
 * The restored users may lock out the restore itself: a backup has only password hashes, and its rules may lack DURE.LOAD. So before it
 * changes its own user, the restore logs in as a temporary one, whose random password is stored nowhere.
 */

import { randomBytes } from 'node:crypto';
import { bytesOf, utf8ByteString } from '../../base/bytes.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Cluster } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import { readTemporaryUsers, TEMPORARY_USER_PREFIX } from '../metadata.ts';
import { ConnectionError } from '../resp-connection.ts';
import type { MetadataItem, SectionPlan } from './metadata-item.ts';
import { isPending, type MetadataPlan } from './metadata-plan.ts';
import type { RestoreOptions, Section } from './options.ts';
import { userLabel } from './user-plan.ts';

export interface SectionResult {
  /** Set now, or equal already. */
  restored: number;
  /** Those that differ in the cluster, and were not replaced. */
  readonly kept: string[];
  /** Those that could not be set, each with the reason. */
  readonly failed: string[];
}

export interface MetadataListener {
  /** The restore is about to change the user that it logged in as. */
  onOwnUserChanging(): void;
  warn(message: string): void;
}

const temporaryRules = ['~*', '+dure.load', '+dure.snapshot', '+acl|setuser', '+acl|deluser', '+client|kill'];

export class MetadataWriter {
  readonly #cluster: Cluster;
  readonly #options: RestoreOptions;
  readonly #listener: MetadataListener;
  /** The temporary users to delete at the end: those of interrupted runs, and this run's own. */
  readonly #temporaryUsers: string[] = [];

  constructor(cluster: Cluster, options: RestoreOptions, listener: MetadataListener) {
    this.#cluster = cluster;
    this.#options = options;
    this.#listener = listener;
  }

  /** @throws TransferError if keys are to follow, and something that protects them cannot be set */
  async write({ sections, closesCluster }: MetadataPlan): Promise<Partial<Record<Section, SectionResult>>> {
    const results: Partial<Record<Section, SectionResult>> = {};
    for (const [section, plan] of sections) {
      if (section === 'users') await this.#prepareUsers(plan, closesCluster);
      results[section] = await this.#writeSection(section, plan);
    }
    if (closesCluster) await this.#disconnectDefaultUser();
    return results;
  }

  /** Deletes the temporary users. The cluster's connections are unusable afterwards. */
  async finish(): Promise<void> {
    const names = this.#temporaryUsers;
    if (names.length === 0) return;
    try {
      const reply = await this.#cluster.call(['ACL', 'DELUSER', ...names]);
      // MISSED names the nodes that learn of the deletion later.
      if (reply instanceof ErrorReply && reply.code !== 'MISSED') throw new TransferError(reply.text);
    } catch (error) {
      if (!(error instanceof TransferError)) throw error;
      this.#listener.warn(
        `a temporary user may be left (${error.message}). Nobody knows its password; delete it with "ACL DELUSER ${names.join(' ')}"`,
      );
    }
  }

  async #writeSection(section: Section, { items, notes }: SectionPlan): Promise<SectionResult> {
    const result: SectionResult = { restored: 0, kept: [], failed: [] };
    notes.forEach(this.#listener.warn);
    for (const item of items) {
      if (item.target === 'equal') result.restored++;
      else if (!isPending(item, this.#options.existing)) result.kept.push(item.label);
      else {
        const problem = await this.#set(item);
        if (problem === undefined) result.restored++;
        else if (!item.isProtective || this.#options.selection === undefined)
          result.failed.push(`${item.label}: ${problem}`);
        else {
          throw new TransferError(
            `the ${item.label} cannot be restored, so this run has loaded no key: ${problem}\n` +
              `Remove the cause, or set up the ${section} yourself and add --no-${section}.`,
          );
        }
      }
    }
    return result;
  }

  /** Returns the problem, if it fails. */
  async #set({ change, note }: MetadataItem): Promise<string | undefined> {
    if ('problem' in change) return change.problem;
    const [reply] = await this.#cluster.pipeline([change.command], change.database);
    if (reply instanceof ErrorReply) return reply.text;
    if (note !== undefined) this.#listener.warn(note);
    return undefined;
  }

  async #prepareUsers({ items }: SectionPlan, closesCluster: boolean): Promise<void> {
    const cluster = this.#cluster;
    // Without --resume, such a user may belong to a restore that is still running.
    if (this.#options.isResumed) this.#temporaryUsers.push(...(await readTemporaryUsers(cluster)));
    const ownLabel = userLabel(utf8ByteString(cluster.user));
    const changesOwn = items.some(
      (item) => item.label === ownLabel && isPending(item, this.#options.existing),
    );
    if (!changesOwn && !closesCluster) return;
    const user = TEMPORARY_USER_PREFIX + randomBytes(8).toString('hex');
    const password = randomBytes(32).toString('hex');
    const reply = await cluster.call([
      'ACL',
      'SETUSER',
      user,
      'on',
      bytesOf(`>${password}`),
      ...temporaryRules,
    ]);
    if (reply instanceof ErrorReply)
      throw new TransferError(`cannot create a temporary user for this restore: ${reply.text}`);
    this.#temporaryUsers.push(user);
    cluster.logInAs(user, password);
    if (changesOwn) this.#listener.onOwnUserChanging();
  }

  /** A client that connected while the cluster needed no login stays logged in, as in Redis, and could read the keys. */
  async #disconnectDefaultUser(): Promise<void> {
    const disconnect = async (node: string): Promise<void> => {
      try {
        const reply = await (await this.#cluster.connection(node)).call([
          'CLIENT',
          'KILL',
          'USER',
          'default',
        ]);
        if (reply instanceof ErrorReply) throw new TransferError(reply.text);
      } catch (error) {
        if (!(error instanceof ConnectionError || error instanceof TransferError)) throw error;
        this.#listener.warn(
          `any clients of ${node} that connected without a login keep their access: ${error.message}`,
        );
      }
    };
    await Promise.all(this.#cluster.nodes.map(disconnect));
  }
}
