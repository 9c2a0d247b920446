/** The package version from package.json, which is two folders up in the sources and three in `dist/`. */

import { existsSync, readFileSync } from 'node:fs';

const candidates = ['../../package.json', '../../../package.json'].map(
  (path) => new URL(path, import.meta.url),
);
const manifest = JSON.parse(readFileSync(candidates.find((url) => existsSync(url))!, 'utf8')) as {
  version: string;
};

export const VERSION: string = manifest.version;
