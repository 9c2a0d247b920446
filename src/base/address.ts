/** Network addresses: those of a node, and their text form. */

/** Where clients and peers reach a node. Port 0 means none. */
export interface NodeAddress {
  readonly host: string;
  readonly respPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
}

/** Returns only the address of a member. */
export function addressOf({ host, respPort, peerPort, httpPort }: NodeAddress): NodeAddress {
  return { host, respPort, peerPort, httpPort };
}

export function isSameAddress(a: NodeAddress, b: NodeAddress): boolean {
  return (
    a.host === b.host && a.respPort === b.respPort && a.peerPort === b.peerPort && a.httpPort === b.httpPort
  );
}

/** Formats `host:port`, with brackets around an IPv6 address. */
export function formatAddress(host: string, port: number): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** The inverse of `formatAddress`. It does not validate the address. */
export function splitAddress(address: string): { host: string; port: number } {
  const [, host = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  return { host, port: Number(port) };
}

/** Returns the HTTP addresses of the members that have one. */
export function httpAddresses(
  members: readonly { readonly host?: string | undefined; readonly httpPort?: number | undefined }[],
): string[] {
  return members.flatMap(({ host, httpPort }) =>
    host === undefined || !httpPort ? [] : formatAddress(host, httpPort),
  );
}
