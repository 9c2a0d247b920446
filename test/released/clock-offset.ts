/** Preloaded into a node, to add the milliseconds of the URL parameter `ms` to its wall clock. */

const offsetMs = Number(new URL(import.meta.url).searchParams.get('ms'));
const { now } = Date;
Date.now = (): number => now() + offsetMs;
