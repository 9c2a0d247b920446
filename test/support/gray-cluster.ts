/** A pumped cluster in which one member can be slow without being dead. */

import type { NodeId } from '../../src/ports/transport.ts';
import { PumpedCluster } from './pumped-cluster.ts';

export const GRAY_FAULTS = ['a hung disk', 'slow links'] as const;
export type GrayFault = (typeof GRAY_FAULTS)[number];

/** One direction of a link. */
interface SlowLink {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly delayMs: number;
  /** `at` is on the clock of the sender. */
  readonly frames: { readonly at: number; readonly frame: Uint8Array }[];
}

export class GrayCluster extends PumpedCluster {
  /** Only declared, because the constructor of the base class already sends frames. */
  declare private slowLinks: SlowLink[] | undefined;

  /** @param delayMs of each frame from and to the member, with `slow links` */
  impair(id: NodeId, fault: GrayFault, delayMs = 900): void {
    if (fault === 'a hung disk') this.machine(id).storage.automatic = false;
    else for (const other of this.ids) if (other !== id) this.delay(id, other, delayMs);
  }

  /** Delays each frame between two nodes, unless their link is slow already. */
  delay(a: NodeId, b: NodeId, delayMs: number): void {
    this.slowLinks ??= [];
    this.slowLinks.push({ from: a, to: b, delayMs, frames: [] }, { from: b, to: a, delayMs, frames: [] });
  }

  /** Ends the fault. */
  recover(id: NodeId): void {
    const { storage } = this.machine(id);
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    const ended = this.slowLinks?.filter(({ from, to }) => from === id || to === id) ?? [];
    this.slowLinks = this.slowLinks?.filter((link) => !ended.includes(link));
    for (const { from, to, frames } of ended) for (const { frame } of frames) super.send(from, to, frame);
    this.pump();
  }

  protected override send(from: NodeId, to: NodeId, frame: Uint8Array): boolean {
    const link = this.slowLinks?.find((each) => each.from === from && each.to === to);
    if (link === undefined) return super.send(from, to, frame);
    link.frames.push({
      at: this.machine(from).clock.monotonicMs + link.delayMs,
      frame: new Uint8Array(frame),
    });
    return true;
  }

  override pump(): void {
    for (const { from, to, frames } of this.slowLinks ?? []) {
      const now = this.machines.get(from)?.clock.monotonicMs ?? 0;
      while (frames[0] !== undefined && frames[0].at <= now) super.send(from, to, frames.shift()!.frame);
    }
    super.pump();
  }
}
