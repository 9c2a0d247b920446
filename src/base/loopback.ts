/**
 * Detects loopback addresses, whose traffic never leaves this machine and so cannot be intercepted on the
 * network.
 */
export function isLoopback(address: string | undefined): boolean {
  return address === '::1' || /^(::ffff:)?127(\.\d+){3}$/.test(address ?? '');
}

/** Like `isLoopback`, for a configured host, which may be a name. */
export function isLoopbackHost(host: string): boolean {
  return host === 'localhost' || isLoopback(host);
}
