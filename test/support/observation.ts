/** The autoscaler's observation of three busy nodes. */

import type { Observation } from '../../src/autoscale/load.ts';

const node = { zone: 'z', cpu: 0.9, p99Ms: undefined, diskBytes: undefined, operations: undefined };

export const BUSY_CLUSTER: Observation = {
  epoch: 1,
  nodes: ['n1', 'n2', 'n3'].map((id) => ({ id, ...node })),
  replicas: 3,
  changeInProgress: '',
  progress: '',
  obstacle: '',
  removable: [],
};
