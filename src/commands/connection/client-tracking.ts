/** CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR: invalidation messages for client-side caching. */

import { type ByteString, byteString, bytesOf, displayText } from '../../base/bytes.ts';
import { type ErrorReply, mapReply, OK, type RespValue, SetReply } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import { Tracking, type TrackingOptions } from '../session/tracking.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const errorOneRedirect = errorReply('ERR A client can only redirect to a single other client');
const errorNoRedirect = errorReply('ERR The client ID you want redirect to does not exist');
const errorPrefix = errorReply('ERR PREFIX option requires BCAST mode to be enabled');
const errorSwitchBroadcast = errorReply(
  "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
);
const errorBroadcastChoice = errorReply('ERR OPTIN and OPTOUT are not compatible with BCAST');
const errorBothChoices = errorReply("ERR You can't specify both OPTIN mode and OPTOUT mode");
const errorSwitchChoice = errorReply(
  "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
);
const errorCaching = errorReply(
  'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled',
);
const errorCachingYes = errorReply(
  'ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.',
);
const errorCachingNo = errorReply(
  'ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.',
);

type TrackingRequest = TrackingOptions & { readonly prefixes: readonly ByteString[] };

function sessionOf(call: Call, id: number): Session {
  for (const session of call.context.server.sessions()) if (session.id === id) return session;
  return refuse(errorNoRedirect);
}

/** Parses the options that follow ON or OFF. */
function optionsOf(call: Call): TrackingRequest {
  const { args } = call;
  let redirect: Session | undefined;
  const prefixes: ByteString[] = [];
  const switches = new Set<string>();
  for (let at = 3; at < args.length; at++) {
    const word = byteString(args[at]!).toUpperCase();
    const value = args[at + 1];
    if (word === 'REDIRECT' && value !== undefined) {
      if (redirect !== undefined) refuse(errorOneRedirect);
      const id = clampedIntegerOf(value);
      redirect = sessionOf(call, id);
      at++;
    } else if (word === 'PREFIX' && value !== undefined) {
      prefixes.push(byteString(value));
      at++;
    } else if (['BCAST', 'OPTIN', 'OPTOUT', 'NOLOOP'].includes(word)) switches.add(word);
    else syntaxError();
  }
  return {
    redirect,
    prefixes,
    isBroadcast: switches.has('BCAST'),
    isOptIn: switches.has('OPTIN'),
    isOptOut: switches.has('OPTOUT'),
    isNoLoop: switches.has('NOLOOP'),
  };
}

/** Returns an error if the options conflict with each other or with the connection's current options. */
function optionsError(request: TrackingRequest, before: TrackingOptions | undefined): ErrorReply | undefined {
  const { isBroadcast, isOptIn, isOptOut, prefixes } = request;
  if (!isBroadcast && prefixes.length > 0) return errorPrefix;
  if (before !== undefined && before.isBroadcast !== isBroadcast) return errorSwitchBroadcast;
  if (isBroadcast && (isOptIn || isOptOut)) return errorBroadcastChoice;
  if (isOptIn && isOptOut) return errorBothChoices;
  const isSwitched = (isOptIn && before?.isOptOut === true) || (isOptOut && before?.isOptIn === true);
  return isSwitched ? errorSwitchChoice : undefined;
}

/**
 * Returns the prefixes that overlap another one. In sorted order, all extensions of a prefix directly follow
 * it.
 */
function overlapping(prefixes: readonly ByteString[]): ReadonlySet<ByteString> {
  const found = new Set<ByteString>();
  let shortest: ByteString | undefined;
  for (const prefix of prefixes.toSorted()) {
    if (shortest !== undefined && prefix.startsWith(shortest)) found.add(shortest).add(prefix);
    else shortest = prefix;
  }
  return found;
}

/** Returns an error if two prefixes of a connection overlap, which would invalidate a key twice. */
function overlapError(
  prefixes: readonly ByteString[],
  before: ReadonlySet<ByteString>,
): ErrorReply | undefined {
  const overlap = (one: ByteString, other: ByteString): boolean =>
    one.startsWith(other) || other.startsWith(one);
  const rule = 'Prefixes for a single client must not overlap.';
  const suspects = overlapping([...before, ...prefixes]);
  for (const [at, one] of prefixes.entries()) {
    if (!suspects.has(one)) continue;
    for (const other of before) {
      if (!overlap(one, other)) continue;
      return errorReply(
        `ERR Prefix '${displayText(one)}' overlaps with an existing prefix '${displayText(other)}'. ${rule}`,
      );
    }
    for (const other of prefixes.slice(at + 1)) {
      if (!overlap(one, other)) continue;
      return errorReply(
        `ERR Prefix '${displayText(one)}' overlaps with another provided prefix '${displayText(other)}'. ${rule}`,
      );
    }
  }
  return undefined;
}

function tracking(call: Call): void {
  const { args, session, node } = call;
  const request = optionsOf(call);
  if (isWord(args[2]!, 'OFF')) {
    session.stopTracking();
    call.reply(OK);
    return;
  }
  if (!isWord(args[2]!, 'ON')) syntaxError();
  const known = session.tracking;
  const { prefixes, ...options } = request;
  const problem =
    optionsError(request, known?.options) ??
    (options.isBroadcast ? overlapError(prefixes, known?.prefixes ?? new Set()) : undefined);
  if (problem !== undefined) refuse(problem);
  const state = known ?? new Tracking(node, session, options);
  const added = options.isBroadcast && prefixes.length === 0 ? [''] : prefixes;
  node.tracking.begin(state, added, (error) => {
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    // The connection closed while the other nodes were being notified.
    if (session.closed) state.end();
    else session.tracking = state;
    state.options = options;
    state.isExcepted = false;
    state.isRedirectBroken = false;
    for (const prefix of added) state.prefixes.add(prefix);
    call.reply(OK);
  });
}

function caching(call: Call): void {
  const state = call.session.tracking;
  if (state === undefined) refuse(errorCaching);
  const isYes = isWord(call.args[2]!, 'YES');
  if (!isYes && !isWord(call.args[2]!, 'NO')) syntaxError();
  if (isYes && !state.options.isOptIn) refuse(errorCachingYes);
  if (!isYes && !state.options.isOptOut) refuse(errorCachingNo);
  state.isExcepted = true;
  call.reply(OK);
}

/** Returns the reply to CLIENT GETREDIR: the target's id, 0 without redirection, or -1 if tracking is off. */
export function trackingRedirectOf({ tracking: state }: Session): number {
  return state === undefined ? -1 : (state.options.redirect?.id ?? 0);
}

function flagsOf(state: Tracking | undefined): readonly string[] {
  if (state === undefined) return ['off'];
  const { isBroadcast, isOptIn, isOptOut, isNoLoop } = state.options;
  const flags = ['on'];
  if (isBroadcast) flags.push('bcast');
  if (isOptIn) flags.push('optin');
  if (isOptOut) flags.push('optout');
  if (state.isExcepted) flags.push(isOptIn ? 'caching-yes' : 'caching-no');
  if (isNoLoop) flags.push('noloop');
  if (state.isRedirectBroken) flags.push('broken_redirect');
  return flags;
}

function trackinginfo(call: Call): void {
  const { session } = call;
  const prefixes: readonly RespValue[] = [...(session.tracking?.prefixes ?? [])].sort().map(bytesOf);
  call.reply(
    mapReply({
      flags: new SetReply(flagsOf(session.tracking)),
      redirect: trackingRedirectOf(session),
      prefixes,
    }),
  );
}

export const CLIENT_TRACKING_HANDLERS: HandlerTable = {
  'client|tracking': tracking,
  'client|caching': caching,
  'client|trackinginfo': trackinginfo,
  'client|getredir': (call) => call.reply(trackingRedirectOf(call.session)),
};
