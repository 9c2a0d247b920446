/** Network addresses as text. */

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
