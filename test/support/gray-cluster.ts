/** A pumped cluster in which one member can be slow without being dead. */

import type { NodeId } from '../../src/ports/transport.ts';
import { PumpedCluster } from './pumped-cluster.ts';

export const GRAY_FAULTS = ['a hung disk', 'slow links'] as const;
export type GrayFault = (typeof GRAY_FAULTS)[number];

interface DelayedFrame {
  /** On the clock of the slow member. */
  readonly at: number;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly frame: Uint8Array;
}

export class GrayCluster extends PumpedCluster {
  /** Only declared, because the constructor of the base class already sends frames. */
  declare private slowLinks: { id: NodeId; delayMs: number; frames: DelayedFrame[] } | undefined;

  /** @param delayMs of each frame from and to the member, with `slow links` */
  impair(id: NodeId, fault: GrayFault, delayMs = 900): void {
    if (fault === 'a hung disk') this.machine(id).storage.automatic = false;
    else this.slowLinks = { id, delayMs, frames: [] };
  }

  /** Ends the fault. */
  recover(id: NodeId): void {
    const { storage } = this.machine(id);
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    const frames = this.slowLinks?.frames ?? [];
    this.slowLinks = undefined;
    for (const { from, to, frame } of frames) super.send(from, to, frame);
    this.pump();
  }

  protected override send(from: NodeId, to: NodeId, frame: Uint8Array): boolean {
    const slow = this.slowLinks;
    if (slow === undefined || (slow.id !== from && slow.id !== to)) return super.send(from, to, frame);
    const at = this.machine(slow.id).clock.monotonicMs + slow.delayMs;
    slow.frames.push({ at, from, to, frame: new Uint8Array(frame) });
    return true;
  }

  override pump(): void {
    const slow = this.slowLinks;
    while (slow?.frames[0] !== undefined && slow.frames[0].at <= this.machine(slow.id).clock.monotonicMs) {
      const { from, to, frame } = slow.frames.shift()!;
      super.send(from, to, frame);
    }
    super.pump();
  }
}
