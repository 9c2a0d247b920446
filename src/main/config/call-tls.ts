/** The TLS settings of calls to members, from a node or from a `dure` command that has a node's configuration. */

import { existsSync } from 'node:fs';
import { peerFilePathsOf } from '../../adapters/pki/peer-files.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import { machineDirectoryOf } from '../machine/process-config.ts';
import type { NodeConfig } from './config.ts';

export function callTlsOf(config: NodeConfig): CallTls {
  const { tls, peers, insecure } = config;
  const peersAuthorityFile = peerFilePathsOf({ dataDir: machineDirectoryOf(config), peers }).authorityFile;
  return {
    ...(tls && {
      requiredFor: tls.required ? 'secrets' : undefined,
      authorityFile: tls.authorityFile,
      certificateFile: tls.certificateFile,
      keyFile: tls.keyFile,
    }),
    ...(existsSync(peersAuthorityFile) && { peersAuthorityFile }),
    ...(insecure === true && { isInsecure: true }),
  };
}
