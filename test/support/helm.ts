/** Renders the chart with Helm. Guard the test with `skipWithout('helm')`. */

import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseAllDocuments } from 'yaml';
import { reference } from './tools.ts';

export const CHART: string = fileURLToPath(new URL('../../deploy/helm/dure', import.meta.url));

export type Values = Readonly<Record<string, unknown>>;

/** The fields of a manifest that all tests use. */
export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
}

/**
 * The objects of a release in the namespace `data`, from `helm template`, which contacts no cluster.
 * @throws Error with Helm's message
 */
export function renderChart(values: Values = {}, release = 'shop'): Manifest[] {
  const args = ['template', release, CHART, '--namespace=data', '--kube-version=1.27.0', '--values=-'];
  const options = { input: JSON.stringify(values), encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(reference('helm'), args, options);
  if (status !== 0) throw new Error(stderr);
  // Kubernetes reads YAML 1.1, in which 0440 is octal.
  return parseAllDocuments(stdout, { version: '1.1', uniqueKeys: true }).flatMap((document) => {
    if (document.errors.length > 0) throw new Error(`${document.errors[0]!.message}\n${stdout}`);
    return (document.toJS() as Manifest | null) ?? [];
  });
}
