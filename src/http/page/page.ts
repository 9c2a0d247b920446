/**
 * Routes of the status page. `/` serves the HTML to browsers and 404 to other clients, `/app/…` serves its
 * files, and `/app/look` returns the cluster overview that it polls.
 *
 * The page loads nothing from other origins, which its Content-Security-Policy enforces. It makes changes
 * through `/v1`, with the same checks as any client.
 */

import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { Authenticator } from '../api/authentication.ts';
import { noRouteProblem } from '../api/data-api.ts';
import { Problem } from '../api/problem.ts';
import { PAGE, PUBLIC } from '../api/route-access.ts';
import type { FaultInjector } from './fault-injection.ts';
import { CODE_ENDING, LIBRARIES, pageFile } from './files.ts';

const modules = [...LIBRARIES.keys()].filter((name) => !name.endsWith('.css'));
const importMap = JSON.stringify({
  imports: Object.fromEntries(modules.map((name) => [name, `./app/lib/${name}`])),
});
const importMapHash = createHash('sha256').update(importMap).digest('base64');

/** URLs are relative, so that a proxy can serve the page under a path prefix. */
const html = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Dure</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="app/lib/uplot.css">
<link rel="stylesheet" href="app/page/style.css">
<script type="importmap">${importMap}</script>
<script type="module" src="app/page/main${CODE_ENDING}"></script>
<div id="app"></div>
<noscript>This page needs JavaScript. "npx dure status" shows the same in a terminal.</noscript>
`;

const securityHeaders: Readonly<Record<string, string>> = {
  'content-security-policy': [
    "default-src 'none'",
    `script-src 'self' 'sha256-${importMapHash}'`,
    "style-src 'self'",
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; '),
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
};

/** @param overview returns the page's data; see `src/http/page/cluster-overview.ts` */
export function addPageRoutes(
  app: FastifyInstance,
  overview: (authorization: string | undefined) => Promise<object>,
  authenticator: Authenticator,
  faultInjector?: FaultInjector,
): void {
  app.get('/', PAGE, (request, reply) => {
    reply.header('vary', 'Accept');
    if (!acceptsHtml(request.headers)) throw noRouteProblem(new Map(), request);
    return reply
      .headers(securityHeaders)
      .header('cache-control', 'no-cache')
      .type('text/html; charset=utf-8')
      .send(html);
  });
  app.get('/app/look', PAGE, async (request, reply) => {
    // Do not forward a wrong password: the other nodes would count it against this node's address, not the
    // caller's.
    const data = (await authenticator.hasBadCredentials(request))
      ? { ...(await overview(undefined)), locked: 'unauthorized' }
      : await overview(request.headers.authorization);
    const dev = faultInjector?.isAvailable === true ? { dev: faultInjector.state } : {};
    return reply.header('cache-control', 'no-store').send({ ...data, ...dev });
  });
  app.get('/app/*', PUBLIC, sendFile);
}

function sendFile(request: FastifyRequest, reply: FastifyReply): FastifyReply {
  const file = pageFile((request.params as { readonly '*': string })['*']);
  if (file === undefined) throw new Problem('no-such-page', 'there is no such page; nothing was done');
  const isZipped = /\bgzip\b/.test(String(request.headers['accept-encoding']));
  reply
    .headers(securityHeaders)
    .header('cache-control', 'no-cache')
    .header('vary', 'Accept-Encoding')
    .type(file.type);
  if (!isZipped) return reply.send(file.text);
  return reply.header('content-encoding', 'gzip').send(file.zipped);
}

/**
 * Returns true if the client explicitly accepts HTML, as browsers do. Other clients accept anything or send
 * no `Accept`.
 */
function acceptsHtml({ accept = '' }: IncomingHttpHeaders): boolean {
  return /\btext\/html\b/i.test(accept);
}

/**
 * Returns the headers to use for the origin check (`src/http/api/origin-check.ts`). Following a link from another site to `/`
 * is allowed, because only the user sees the response.
 */
export function siteHeaders(url: string, headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const isNavigation =
    url === '/' && headers['sec-fetch-mode'] === 'navigate' && headers['sec-fetch-dest'] === 'document';
  return isNavigation ? { ...headers, 'sec-fetch-site': 'none' } : headers;
}
