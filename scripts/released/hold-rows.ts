/**
 * Preloaded into nodes of release 0.3.0. While the file named by the URL parameter `flag` exists, a node stores no row
 * whose key contains `held`. Updates of such keys are still accepted, committed and acknowledged, so a kill leaves what a
 * crash leaves between a commit and its application, a window too short to hit with a signal for every kind of write.
 * Every byte is still written by the release.
 *
 * The release runs from a bundle that does not export the class, so the patch is appended to the bundle's source.
 */

import { registerHooks } from 'node:module';

const flag = new URL(import.meta.url).searchParams.get('flag')!;

const patch = `{
  const { existsSync } = process.getBuiltinModule('node:fs');
  const { merge } = Replica.prototype;
  Replica.prototype.merge = function (rowKey, ...rest) {
    if (!rowKey.includes('held') || !existsSync(${JSON.stringify(flag)})) merge.call(this, rowKey, ...rest);
  };
}`;

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (!url.endsWith('/dist/src/main/core.bundle.js')) return loaded;
    return { ...loaded, source: `${Buffer.from(loaded.source as Uint8Array)}\n${patch}` };
  },
});
