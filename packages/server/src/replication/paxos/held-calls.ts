import type { Timer, Timers } from '@cassiopeia/env'
import { invariant, KeyMap } from '@cassiopeia/protocol'
import type { CellChange, KnownCells } from './known-cells'
import type { PaxosTuning } from './paxos-tuning'

/** Held calls are sent early once their cells exceed this many bytes. */
const BYTES_MAX = 16 * 1024 * 1024

export interface HeldCallsParts {
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
  readonly known: KnownCells
  readonly tuning: PaxosTuning
}

export interface HeldCall {
  /**
   * Names the replica and the key. Undefined for a prepare or a look, as are `cell` and `change`.
   */
  readonly name: string | undefined
  readonly cell: Buffer | undefined
  /** How the cell differs from the last one that was sent to the replica. */
  readonly change: CellChange | undefined
  readonly send: (change: CellChange | undefined) => void
}

/** Calls to spare replicas that were not sent yet. One timer sends all of them together. */
export class HeldCalls {
  private readonly calls = new Set<HeldCall>()
  private readonly byName = new KeyMap<HeldCall>()
  private bytes = 0
  private timer: Timer | undefined
  private closed = false

  constructor(private readonly parts: HeldCallsParts) {}

  get size(): number {
    return this.calls.size
  }

  /** Holds back a prepare or a look. */
  holdQuestion(send: () => void): HeldCall {
    return this.hold({ name: undefined, cell: undefined, change: undefined, send })
  }

  /**
   * Holds back a cell. It replaces the one that waits under the same name, unless two differences
   * are shorter than what would be sent instead. The call of a replaced cell is never answered.
   */
  holdCell(name: string, cell: Buffer, send: HeldCall['send']): HeldCall {
    const { known } = this.parts
    let change = known.replace(cell)
    const earlier = this.byName.get(name)
    if (earlier !== undefined) {
      const both = earlier.change && known.changeOf(earlier.change.before, cell)
      const apartBytes = sentBytes(earlier.cell!, earlier.change) + sentBytes(cell, change)
      if (sentBytes(cell, both) <= apartBytes) {
        this.drop(earlier)
        change = both
      } else this.release(earlier)
    }
    return this.hold({ name, cell, change, send })
  }

  /** Sends a call now, unless it was sent or dropped before. */
  release(call: HeldCall): void {
    if (this.drop(call)) call.send(call.change)
  }

  /** @returns whether the call was still held. */
  drop(call: HeldCall): boolean {
    if (!this.calls.delete(call)) return false
    if (call.name !== undefined) this.byName.delete(call.name)
    this.bytes -= call.cell?.length ?? 0
    invariant(this.bytes > 0 === this.byName.size > 0, 'the bytes are those of the held cells')
    invariant(this.byName.size <= this.calls.size, 'every held cell has a call')
    return true
  }

  /** Sends all calls, and all further ones immediately. */
  close(): void {
    this.closed = true
    this.releaseAll()
  }

  private hold(call: HeldCall): HeldCall {
    const { heldCalls, holdMs } = this.parts.tuning
    invariant(call.name === undefined || !this.byName.has(call.name), 'one cell waits for a key')
    this.calls.add(call)
    if (call.name !== undefined) this.byName.set(call.name, call)
    this.bytes += call.cell?.length ?? 0
    if (this.closed || this.calls.size > heldCalls || this.bytes > BYTES_MAX) this.releaseAll()
    else this.timer ??= this.parts.timers.after(holdMs, () => this.releaseAll())
    return call
  }

  private releaseAll(): void {
    this.timer?.cancel()
    this.timer = undefined
    // The calls compute their deadlines from this time.
    this.parts.time.refresh()
    for (const call of this.calls) this.release(call)
  }
}

/** The bytes that sending a cell takes. */
function sentBytes(cell: Buffer, change: CellChange | undefined): number {
  return change?.bytes ?? cell.length
}
