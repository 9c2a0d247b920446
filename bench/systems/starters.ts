/** The function that starts each measured system. */

import { resolve } from 'node:path';
import { startBefore, startDure } from './dure.ts';
import { startEtcd } from './etcd.ts';
import { startKvrocks } from './kvrocks.ts';
import { startRedis } from './redis.ts';
import type { Starter, SystemName } from './system.ts';

/** @param before the checkout of the system `before` */
export function startersOf(before: string | undefined): Readonly<Record<SystemName, Starter>> {
  return {
    dure: startDure,
    before: (start) => startBefore(start, resolve(before!)),
    redis: startRedis,
    kvrocks: startKvrocks,
    etcd: startEtcd,
  };
}
