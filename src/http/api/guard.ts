/**
 * Who may use the HTTP server: the checks that keep a web page in somebody's browser from using a node that
 * listens on loopback.
 *
 * - **Host**: DNS rebinding makes a name of the attacker point to this machine; the browser then takes the node
 *   for the attacker's own site. But it still says that name in `Host`. So only names of this node are answered:
 *   loopback names, IP addresses as such (no name was resolved, so none was rebound), the hosts of the members,
 *   and those of `http.hosts`. Names of Kubernetes are taken with `.cluster.local` and without, and that of the service
 *   with those of its pods: `svc` and `local` are no domains of the Internet, so nobody can have a page there.
 * - **Origin**: a page of another site may send requests, even if it cannot read the answers. Browsers say whose
 *   page it is, by `Origin` or `Sec-Fetch-Site`; only those of this node itself or of `http.origins` are served, and
 *   only the latter are told that they may read (`cors.ts`).
 *
 * Who it is that asks is the matter of `authentication.ts`. There `WWW-Authenticate` names only Bearer, since a browser that
 * asks for a Basic password sends it along from then on, whoever's page it shows.
 */

import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { Problem } from './problem.ts';

export interface GuardOptions {
  /** Names by which this node is called, beside loopback and IP addresses. Without ports; `*.example.com` for all below one. */
  readonly hosts: readonly string[];
  /** The hosts of the members now: names of this node too, for a proxy may ask any of them. */
  readonly memberHosts: () => readonly string[];
  /** Other sites whose pages may send requests and read the answers: `https://admin.example`, `https://*.example.com`. */
  readonly origins: readonly string[];
}

const loopbackNames = ['localhost', 'ip6-localhost', 'ip6-loopback'];

/** The name in a `Host` header, in small letters and without port and brackets; undefined for nonsense. */
function nameOf(host: string): string | undefined {
  const match = /^(?:\[([0-9a-f:.]+)\]|([a-z0-9._-]+))(?::\d{1,5})?$/i.exec(host);
  return (match?.[1] ?? match?.[2])?.toLowerCase().replace(/\.$/, '');
}

/** Whether `before` and `host` are among the names as they stand, or by a pattern with `*.`. */
function isAmong(names: ReadonlySet<string>, host: string, before = ''): boolean {
  if (names.has(before + host)) return true;
  for (let dot = host.indexOf('.'); dot >= 0; dot = host.indexOf('.', dot + 1)) {
    if (names.has(`${before}*${host.slice(dot)}`)) return true;
  }
  return false;
}

/** The domain that Kubernetes puts behind the names of its services, if it was given no other. */
const clusterDomain = /(?<=\.svc)\.cluster\.local$/;

export class Guard {
  readonly #hosts: ReadonlySet<string>;
  readonly #memberHosts: () => readonly string[];
  readonly #origins: ReadonlySet<string>;

  constructor(options: GuardOptions) {
    this.#hosts = new Set([...loopbackNames, ...options.hosts.map((host) => host.toLowerCase())]);
    this.#memberHosts = options.memberHosts;
    this.#origins = new Set(options.origins.map((origin) => origin.toLowerCase()));
  }

  /**
   * @param host the name in the address itself, where it has one: it counts instead of the header
   * @throws Problem `host-refused` or `origin-refused`
   */
  checkSite(headers: IncomingHttpHeaders, host: string = headers.host ?? ''): void {
    const name = nameOf(host);
    if (name === undefined || (isIP(name) === 0 && !this.#isOwn(name))) {
      throw new Problem(
        'host-refused',
        `"${host.slice(0, 100)}" is not a name of this node; add it to http.hosts if it is one; nothing was done`,
      );
    }
    const { origin } = headers;
    const site = headers['sec-fetch-site'];
    if (origin === undefined && site !== 'cross-site' && site !== 'same-site') return;
    if (this.isAllowedOrigin(origin)) return;
    if (origin !== undefined && /^https?:\/\//i.test(origin)) {
      if (origin.replace(/^https?:\/\//i, '').toLowerCase() === host.toLowerCase()) return;
    }
    throw new Problem(
      'origin-refused',
      'this request comes from a page of another site; add it to http.origins to allow it; nothing was done',
    );
  }

  /** Whether an origin is among `http.origins`. */
  isAllowedOrigin(origin: string | undefined): boolean {
    const [, scheme, host] = /^(https?:\/\/)(.+)$/.exec(origin?.toLowerCase() ?? '') ?? [];
    return host !== undefined && isAmong(this.#origins, host, scheme);
  }

  #isOwn(name: string): boolean {
    if (name.endsWith('.localhost')) return true;
    const short = name.replace(clusterDomain, '');
    if (isAmong(this.#hosts, name) || isAmong(this.#hosts, short)) return true;
    return this.#memberHosts().some((host) => {
      const member = host.toLowerCase();
      if (member === name) return true;
      // A pod is called POD.SERVICE.NAMESPACE.svc.
      const pod = member.replace(clusterDomain, '');
      return short.endsWith('.svc') && (pod === short || pod.slice(pod.indexOf('.') + 1) === short);
    });
  }
}
