/**
 * Preloaded into nodes of a release. While the file named by the URL parameter `flag` exists, a node applies no entry
 * of its logs. It still stores and commits entries and acknowledges their writes, so a kill leaves what a crash leaves
 * between a commit and its application. Every byte is still written by the release.
 *
 * The release runs from a bundle that does not export the class, so the patch is appended to the bundle's source.
 */

import { registerHooks } from 'node:module';

const flag = new URL(import.meta.url).searchParams.get('flag')!;

const patch = `{
  const { existsSync } = process.getBuiltinModule('node:fs');
  const { prototype } = LogWriter;
  const { apply } = prototype;
  prototype.apply = function () {
    if (!existsSync(${JSON.stringify(flag)})) apply.call(this);
  };
}`;

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (!url.endsWith('/dist/src/main/core.bundle.js')) return loaded;
    return { ...loaded, source: `${Buffer.from(loaded.source as Uint8Array)}\n${patch}` };
  },
});
