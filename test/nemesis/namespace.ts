/**
 * Small disks need mounts, which outlive the process that made them. The chaos test therefore runs itself again in a new
 * mount namespace, whose mounts are private and disappear with its last process.
 */

import { spawn, spawnSync } from 'node:child_process';

/** The environment variable that passes the data directory to the process in the namespace. */
const directoryVariable = 'NEMESIS_DIRECTORY';

/** The flags of `unshare` for root, and for an ordinary user. */
const unshareFlags: readonly (readonly string[])[] = [['--mount'], ['--user', '--map-root-user', '--mount']];

/** Returns the directory that the parent process made, or undefined outside a namespace. */
export function directoryOfNamespace(): string | undefined {
  return process.env[directoryVariable];
}

/** Returns the flags with which a mount succeeds on this machine, if any. */
function findUnshareFlags(): readonly string[] | undefined {
  const attempt =
    'd=$(mktemp -d) && mount -t tmpfs -o size=1m tmpfs "$d" && umount "$d"; s=$?; rmdir "$d"; exit $s';
  return unshareFlags.find((flags) => {
    return spawnSync('unshare', [...flags, 'sh', '-c', attempt], { timeout: 10_000 }).status === 0;
  });
}

/**
 * Runs this program in a namespace, and returns its exit code, or undefined if namespaces are unavailable. Signals are
 * forwarded to the child, which then ends its nodes.
 */
export async function runInNamespace(
  script: string,
  argv: readonly string[],
  directory: string,
): Promise<number | undefined> {
  const flags = findUnshareFlags();
  if (flags === undefined) return undefined;
  const child = spawn('unshare', [...flags, process.execPath, script, ...argv], {
    stdio: 'inherit',
    env: { ...process.env, [directoryVariable]: directory },
  });
  const forward = (signal: NodeJS.Signals): void => void child.kill(signal);
  process.on('SIGINT', forward);
  process.on('SIGTERM', forward);
  return new Promise((resolve) => {
    child.on('error', () => resolve(undefined));
    child.on('exit', (code) => resolve(code ?? 1));
  });
}
