/**
 * The ways to install Dure, offline: when npm builds the package, what the image contains, and the errors of the `dure`
 * command where it cannot run. `test/integration/package.test.ts` uses the resulting package.
 */

import assert from 'node:assert/strict';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { npmFolder } from '../../support/npm.ts';
import { type ProcessResult, run } from '../../support/process.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const client = '@kubernetes/client-node';
const skip = npmFolder() === undefined ? 'NO NPM ON THE PATH' : false;

describe('installing', () => {
  let directory = '';
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'dure-install-'));
  });
  after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

  function copy(folder: string, files: readonly string[]): string {
    const to = join(directory, folder);
    for (const file of files) {
      mkdirSync(dirname(join(to, file)), { recursive: true });
      copyFileSync(join(root, file), join(to, file));
    }
    return to;
  }

  /** Runs a command line with npm on the path, in offline mode. */
  async function shell(line: string, cwd: string, env: Record<string, string> = {}): Promise<ProcessResult> {
    const path = [dirname(process.execPath), npmFolder(), process.env.PATH].join(':');
    const offline = { npm_config_offline: 'true', npm_config_cache: join(directory, 'cache') };
    const finished = await run(['/bin/sh', '-c', line], {
      cwd,
      env: { PATH: path, ...offline, ...env },
      timeoutMs: 60_000,
    });
    assert.equal(finished.code, 0, finished.stderr);
    return finished;
  }

  test('npm builds once for a pack or an install from git, and never for an install in a checkout', {
    skip,
  }, async () => {
    const checkout = copy('checkout', ['scripts/build.ts', 'page/style.css']);
    const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Record<string, unknown>;
    // Keep the real scripts and files, and replace the dependencies by stub tools whose compiler counts its runs.
    const tools = {
      name: 'tools',
      version: '1.0.0',
      bin: { tsc: 'tsc', rolldown: 'rolldown', node: 'node' },
    };
    const built = join(directory, 'built');
    const lean = {
      ...manifest,
      dependencies: {},
      optionalDependencies: {},
      devDependencies: { tools: 'file:tools' },
      allowScripts: {},
    };
    writeFileSync(join(checkout, 'package.json'), JSON.stringify(lean));
    mkdirSync(join(checkout, 'tools'));
    writeFileSync(join(checkout, 'tools', 'package.json'), JSON.stringify(tools));
    const compiler = `#!/bin/sh\nmkdir -p dist/client; echo 1 >> '${built}'; echo made > dist/client/index.js\n`;
    writeFileSync(join(checkout, 'tools', 'tsc'), compiler, { mode: 0o755 });
    writeFileSync(join(checkout, 'tools', 'rolldown'), '#!/bin/sh\n', { mode: 0o755 });
    writeFileSync(join(checkout, 'tools', 'node'), `#!/bin/sh\nexec '${process.execPath}' "$@"\n`, {
      mode: 0o755,
    });
    const builds = (): number => (existsSync(built) ? readFileSync(built, 'utf8').split('\n').length - 1 : 0);
    await shell('npm install && npm ci', checkout);
    assert.equal(builds(), 0);
    const packed = await shell('npm pack', checkout);
    assert.match(packed.stderr, /dist\/client\/index\.js/);
    assert.equal(builds(), 1);
    rmSync(join(checkout, 'dist'), { recursive: true });
    const author = '-c user.name=test -c user.email=test@example.invalid';
    await shell(
      `git init -q && git add package.json page scripts tools && git ${author} commit -qm 1`,
      checkout,
    );
    const project = join(directory, 'project');
    mkdirSync(project);
    writeFileSync(join(project, 'package.json'), '{}');
    // npm 12 needs this permission to fetch from git.
    await shell(`npm install 'git+file://${checkout}'`, project, { npm_config_allow_git: 'root' });
    assert.equal(builds(), 2);
    const module = join(project, 'node_modules', 'dure', 'dist', 'client', 'index.js');
    assert.equal(readFileSync(module, 'utf8'), 'made\n');
  });

  test('the image has the Kubernetes and S3 clients, and an installed package does not', {
    skip,
  }, async () => {
    const folder = copy('image', ['package.json', 'package-lock.json']);
    const dockerfile = readFileSync(join(root, 'deploy', 'Dockerfile'), 'utf8').replaceAll('\\\n', ' ');
    const line = /^RUN (.*npm ci.*)$/m.exec(dockerfile)![1]!;
    const names = async (command: string): Promise<string[]> => {
      const { stdout } = await shell(command, folder, { npm_config_dry_run: 'true' });
      return [...stdout.matchAll(/^add (\S+) /gm)].map(([, name]) => name!);
    };
    const installed = await names('npm ci --omit=dev --ignore-scripts');
    assert.ok(installed.includes('classic-level') && !installed.includes(client), installed.join(' '));
    const image = await names(line);
    assert.ok(image.includes('classic-level') && image.includes(client), image.join(' '));
    assert.ok(image.includes('@aws-sdk/client-s3') && !installed.includes('@aws-sdk/client-s3'));
    assert.ok(!image.includes('typescript'));
  });

  test('lock files name no registry and install no package under another name', () => {
    for (const file of [
      'package-lock.json',
      'test/compat/package-lock.json',
      'test/released/dependencies/package-lock.json',
    ]) {
      const { packages } = JSON.parse(readFileSync(join(root, file), 'utf8')) as {
        packages: Record<string, object>;
      };
      for (const [path, entry] of Object.entries(packages)) {
        assert.ok(path === '' || !('resolved' in entry || 'name' in entry), `${file}: ${path}`);
      }
    }
  });

  test('the command explains in one line why it cannot run', async () => {
    const folder = copy('plain', ['src/main/bin.mjs']);
    const bin = join(folder, 'src', 'main', 'bin.mjs');
    const errorOf = async (...flags: string[]): Promise<string> => {
      const { code, stderr } = await run([process.execPath, ...flags, bin, 'dev'], { cwd: folder });
      assert.equal(code, 1);
      assert.equal(stderr.trim().split('\n').length, 1, stderr);
      return stderr;
    };
    assert.match(await errorOf(), /^dure: this copy was never built, .* "npm uninstall dure"/);
    const old = 'Object.defineProperty(process, "versions", { value: { node: "24.21.0" } })';
    const message = await errorOf('--import', `data:text/javascript,${encodeURIComponent(old)}`);
    assert.match(message, /^dure: Node\.js 24\.21\.0 is too old, .* install Node\.js 26/);
  });

  test('nodes start with a small young generation, unless NODE_OPTIONS sets its size', async () => {
    const folder = copy('young', ['src/main/bin.mjs']);
    const [bin, cli] = ['bin.mjs', 'cli.ts'].map((name) => join(folder, 'src', 'main', name)) as [
      string,
      string,
    ];
    const limit =
      "import { getHeapStatistics } from 'node:v8'; console.log(getHeapStatistics().heap_size_limit);";
    // "dure dev" starts the nodes as its children.
    const child =
      "if (process.argv[2] === 'dev') execFileSync(process.execPath, [process.argv[1]!], { stdio: 'inherit' })";
    writeFileSync(cli, `import { execFileSync } from 'node:child_process';\n${limit}\n${child}`);
    const limits = async (options: string, ...argv: string[]): Promise<string[]> => {
      const env = { ...process.env, NODE_OPTIONS: options };
      const { code, stdout, stderr } = await run([process.execPath, ...argv], { cwd: folder, env });
      assert.equal(code, 0, stderr);
      return stdout.trim().split('\n');
    };
    const [small, large] = [
      await limits('--max-semi-space-size=8', cli),
      await limits('--max-semi-space-size=32', cli),
    ];
    assert.notDeepEqual(small, large);
    assert.deepEqual(await limits('', bin, 'start'), small);
    assert.deepEqual(await limits('', bin, 'backup'), small);
    assert.deepEqual((await limits('', bin, 'dev')).slice(1), small);
    assert.deepEqual(await limits('--max-semi-space-size=32', bin, 'start'), large);
  });
});
