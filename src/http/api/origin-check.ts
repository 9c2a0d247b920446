/**
 * Host and Origin checks. They stop a web page in a user's browser from reaching a node, even one that
 * listens only on loopback.
 *
 * - **Host**, against DNS rebinding. An attacker can point their own domain at this machine, and the browser
 *   then treats the node as the attacker's site. But the request still carries that domain in `Host`, so only
 *   this node's names are accepted: loopback names, IP literals (which cannot be rebound), the members'
 *   hosts, and `http.hosts`. Kubernetes names are accepted with or without `.cluster.local`, and so is the
 *   service name of a member's pod. `svc` and `local` are not public domains, so an attacker cannot host a
 *   page there.
 * - **Origin**, against cross-site requests. A page on another site can send requests even if it cannot read
 *   the responses. Browsers identify the page in `Origin` or `Sec-Fetch-Site`. Only this node's own origin
 *   and those in `http.origins` are served, and only the latter receive CORS headers (`cors.ts`).
 *
 * Authentication is in `authentication.ts`. Its `WWW-Authenticate` offers only Bearer, because a browser that
 * has prompted for a Basic password attaches it to later requests from any site.
 */

import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { notDone } from './problem.ts';

export interface OriginCheckOptions {
  /**
   * This node's host names, in addition to loopback names and IP literals. No ports; `*.example.com` matches
   * all subdomains.
   */
  readonly hosts: readonly string[];
  /**
   * Returns the current members' hosts. They are accepted too, because a proxy may forward a request to any
   * member.
   */
  readonly memberHosts: () => readonly string[];
  /**
   * Other origins that may send requests and read the responses, such as `https://admin.example` or
   * `https://*.example.com`.
   */
  readonly origins: readonly string[];
}

const loopbackNames = ['localhost', 'ip6-localhost', 'ip6-loopback'];

/**
 * Returns the name in a `Host` header in lower case, without port and brackets; undefined if it is malformed.
 */
function parseHostName(host: string): string | undefined {
  const match = /^(?:\[([0-9a-f:.]+)\]|([a-z0-9._-]+))(?::\d{1,5})?$/i.exec(host);
  return (match?.[1] ?? match?.[2])?.toLowerCase().replace(/\.$/, '');
}

/** Returns true if `scheme + host` is in `names`, literally or through a `*.` wildcard. */
function matchesAny(names: ReadonlySet<string>, host: string, scheme = ''): boolean {
  if (names.has(scheme + host)) return true;
  for (let dot = host.indexOf('.'); dot >= 0; dot = host.indexOf('.', dot + 1)) {
    if (names.has(`${scheme}*${host.slice(dot)}`)) return true;
  }
  return false;
}

/** The default cluster domain of Kubernetes. */
const clusterDomain = /(?<=\.svc)\.cluster\.local$/;

export class OriginCheck {
  readonly #hosts: ReadonlySet<string>;
  readonly #memberHosts: () => readonly string[];
  readonly #origins: ReadonlySet<string>;
  /** The last accepted host, unless it is that of a member, which may leave. Most requests repeat it. */
  #lastHost: string | undefined = undefined;

  constructor(options: OriginCheckOptions) {
    this.#hosts = new Set([...loopbackNames, ...options.hosts.map((host) => host.toLowerCase())]);
    this.#memberHosts = options.memberHosts;
    this.#origins = new Set(options.origins.map((origin) => origin.toLowerCase()));
  }

  /**
   * Checks the request's host and origin.
   * @param host the host of an absolute-form request URL, which takes precedence over the header
   * @throws Problem `host-refused` or `origin-refused`
   */
  checkSite(headers: IncomingHttpHeaders, host: string = headers.host ?? ''): void {
    if (!this.#isAcceptedHost(host)) {
      throw notDone(
        'host-refused',
        `"${host.slice(0, 100)}" is not a name of this node; add it to http.hosts if it is one`,
      );
    }
    const { origin } = headers;
    const site = headers['sec-fetch-site'];
    if (origin === undefined && site !== 'cross-site' && site !== 'same-site') return;
    if (this.isAllowedOrigin(origin)) return;
    if (origin !== undefined && /^https?:\/\//i.test(origin)) {
      if (origin.replace(/^https?:\/\//i, '').toLowerCase() === host.toLowerCase()) return;
    }
    throw notDone(
      'origin-refused',
      'this request comes from a page of another site; add it to http.origins to allow it',
    );
  }

  /** Returns true if the origin matches `http.origins`. */
  isAllowedOrigin(origin: string | undefined): boolean {
    if (origin === undefined) return false;
    const [, scheme, host] = /^(https?:\/\/)(.+)$/.exec(origin.toLowerCase()) ?? [];
    return host !== undefined && matchesAny(this.#origins, host, scheme);
  }

  #isAcceptedHost(host: string): boolean {
    if (host === this.#lastHost) return true;
    const name = parseHostName(host);
    if (name === undefined) return false;
    if (isIP(name) === 0 && !this.#isOwnHost(name)) return this.#isMemberHost(name);
    this.#lastHost = host;
    return true;
  }

  #isOwnHost(name: string): boolean {
    if (name.endsWith('.localhost')) return true;
    return matchesAny(this.#hosts, name) || matchesAny(this.#hosts, name.replace(clusterDomain, ''));
  }

  #isMemberHost(name: string): boolean {
    const short = name.replace(clusterDomain, '');
    return this.#memberHosts().some((host) => {
      const member = host.toLowerCase();
      if (member === name) return true;
      // A pod's name is POD.SERVICE.NAMESPACE.svc.
      const pod = member.replace(clusterDomain, '');
      return short.endsWith('.svc') && (pod === short || pod.slice(pod.indexOf('.') + 1) === short);
    });
  }
}
