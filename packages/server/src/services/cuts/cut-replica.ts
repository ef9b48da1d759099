import { type Ports, type Timer, tuningOf } from '@cassiopeia/env'
import {
  activeHolds,
  type Membership,
  pageBytesOf,
  type RepairCutoffs,
  type RepairState,
} from '@cassiopeia/kv'
import {
  CassioError,
  type CutKeepParams,
  type CutPageParams,
  formatDuration,
  type PackedPage,
  PIN_IDLE_MS,
} from '@cassiopeia/protocol'
import type { CellStore, StoreHold } from '@cassiopeia/storage'
import {
  type CutPeer,
  type Held,
  PROOF_BYTES,
  type Prepared,
  QUICK_STEP_MS,
  type Released,
} from './cut-peer'
import { ownProofs } from './cut-proofs'
import { readPinnedPage, SKIPPED_CELLS_MAX } from './pinned-page'

/** A hold is a pause of commits. It must end within 100 ms, so this allows for late timers. */
export const HOLD_LIMIT_MS = 80
/** A hold across datacenters is extended by a round trip, up to this limit. */
export const LONGER_MS_MAX = 1_000
/** The most pinned snapshots (pins) per node. A killed backup leaves its pin for a minute. */
const PINS_MAX = 8
/** Pins reserved for backups. An export may keep its pin for days, and can do without one. */
const BACKUP_PINS = 2

export interface CutReplicaParts {
  readonly store: CellStore
  readonly membership: Membership
  readonly cutoffs: RepairCutoffs
  readonly repairState: Pick<RepairState, 'incompletePartitions'>
  readonly ports: Pick<Ports, 'timers' | 'tuning'>
}

interface PinnedCut {
  /** Undefined while the store still commits earlier writes. */
  hold: StoreHold | undefined
  /** Ends the pin when no call has come for a while. */
  idle: Timer
}

/** This node's part in a cut, a cluster-wide snapshot. It pauses commits and keeps pins. */
export class CutReplica implements CutPeer {
  private readonly cuts = new Map<string, PinnedCut>()
  private readonly pageBytes: number
  private readonly skippedMax: number
  private isClosed = false

  constructor(private readonly parts: CutReplicaParts) {
    this.pageBytes = pageBytesOf(parts.ports)
    this.skippedMax = tuningOf(parts.ports).threshold('cuts.skipped-cells', SKIPPED_CELLS_MAX, 20)
  }

  async prepare({ epoch, to }: Parameters<CutPeer['prepare']>[0]): Promise<Prepared> {
    const { store, membership, cutoffs, repairState } = this.parts
    this.checkSpace(to)
    await membership.reach(epoch, QUICK_STEP_MS)
    if (membership.epoch < epoch) {
      throw new CassioError('CASSIO_STALE_MAP', `it is still at epoch ${membership.epoch}`)
    }
    await store.prepareHold()
    const proofs = Buffer.alloc(cutoffs.blockSize * PROOF_BYTES)
    for (let partition = 0; partition < cutoffs.blockSize; partition += 1) {
      proofs.writeUIntBE(cutoffs.provenOf(partition), partition * PROOF_BYTES, PROOF_BYTES)
    }
    const keyspaces = ownProofs(membership.view!, cutoffs)
    const isIncomplete = repairState.incompletePartitions().length > 0
    return { proofs, epoch: membership.epoch, keyspaces, ...(isIncomplete && { isIncomplete }) }
  }

  async hold({ id, to, longerMs = 0 }: Parameters<CutPeer['hold']>[0]): Promise<Held> {
    const { store, membership } = this.parts
    this.checkSpace(to)
    if (this.cuts.has(id)) throw new CassioError('CASSIO_INVALID', 'the cut has begun already')
    const cut: PinnedCut = { hold: undefined, idle: this.idleTimer(id) }
    this.cuts.set(id, cut)
    const { epoch } = membership
    try {
      cut.hold = await store.hold(HOLD_LIMIT_MS + Math.min(longerMs, LONGER_MS_MAX))
    } catch (error) {
      this.end(id)
      throw error
    }
    if (this.cuts.get(id) !== cut) {
      endHold(cut.hold)
      throw new CassioError('CASSIO_TIMEOUT', 'its earlier writes took too long')
    }
    const held = activeHolds(membership.view!.map).find((hold) => hold.to === to)
    return { epoch, tombstones: held ? { epoch: held.epoch, sinceMs: held.sinceMs } : null }
  }

  async release({ id }: { readonly id: string }): Promise<Released | null> {
    const heldMs = this.cuts.get(id)?.hold?.release()
    if (heldMs !== undefined) return { epoch: this.parts.membership.epoch, heldMs }
    this.end(id)
    return null
  }

  async page(call: CutPageParams): Promise<PackedPage> {
    const pin = this.renew(call.id)?.hold?.pin
    if (pin === undefined) {
      const idle = formatDuration(PIN_IDLE_MS)
      throw pinEnded(`the node has restarted, or has had no call for ${idle}`)
    }
    if (pin.ended !== undefined) throw pinEnded(pin.ended.message)
    const bytesMax = Math.min(call.bytesMax, this.pageBytes)
    const { partitionBits } = this.parts.membership.view!.table
    return readPinnedPage(pin, { ...call, bytesMax }, this.skippedMax, partitionBits)
  }

  async keep({ id, isEnd }: CutKeepParams): Promise<null> {
    if (isEnd) this.end(id)
    else this.renew(id)
    return null
  }

  close(): void {
    this.isClosed = true
    for (const id of this.cuts.keys()) this.end(id)
  }

  private checkSpace(to: string | undefined): void {
    if (this.isClosed) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    const { size } = this.cuts
    if (size < (to === undefined ? PINS_MAX - BACKUP_PINS : PINS_MAX)) return
    throw new CassioError('CASSIO_OVERLOADED', `it is pinned for ${size} other cuts`)
  }

  private renew(id: string): PinnedCut | undefined {
    const cut = this.cuts.get(id)
    if (cut === undefined) return undefined
    cut.idle.cancel()
    cut.idle = this.idleTimer(id)
    return cut
  }

  private idleTimer(id: string): Timer {
    return this.parts.ports.timers.after(PIN_IDLE_MS, () => this.end(id))
  }

  private end(id: string): void {
    const cut = this.cuts.get(id)
    if (cut === undefined) return
    this.cuts.delete(id)
    cut.idle.cancel()
    if (cut.hold !== undefined) endHold(cut.hold)
  }
}

function endHold(hold: StoreHold): void {
  hold.release()
  hold.pin.end()
}

/** CASSIO_REFUSED tells the reader that asking this node again is of no use. */
function pinEnded(reason: string): CassioError {
  return new CassioError('CASSIO_REFUSED', `the pin has ended: ${reason}`)
}
