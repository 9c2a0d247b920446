/**
 * Detects loopback addresses, whose traffic never leaves this machine and so cannot be intercepted on the
 * network.
 */
export function isLoopback(address: string | undefined): boolean {
  return address === '::1' || /^(::ffff:)?127\./.test(address ?? '');
}
