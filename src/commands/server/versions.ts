/**
 * The Redis version that Dure reports. Clients choose their commands by the server version, so it names the
 * release whose commands and replies Dure follows.
 */

import { mapReply, type RespValue } from '../../resp/value.ts';

/** The latest release whose core commands all work. */
export const REDIS_VERSION = '8.4.0';

/** Redis has its JSON commands in this module. Tools look for it before they offer JSON. */
export const JSON_MODULE = { name: 'ReJSON', ver: 80400 } as const;

/** The modules as HELLO and MODULE LIST report them. */
export const MODULES_REPLY: RespValue = [mapReply({ ...JSON_MODULE, path: '', args: [] })];
