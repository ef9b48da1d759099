import type { Timer, Timers } from '@cassiopeia/env'
import {
  cellKey,
  isHeaderCell,
  isLocked,
  KeyMap,
  replicaBits,
  type StampText,
  versionOf,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import { seatsAmong } from '../../../cluster/topology/row-levels'
import type { Hints } from '../../hints/hints'
import { keepHints } from '../../hints/missed-writes'
import { chooseReceiver } from '../../replica/relay-channel'
import type { PaxosTuning } from '../common/paxos-tuning'
import { type Acceptor, askReplica, type Step, StepKind, stepWith } from '../steps/step'
import { acceptorsOf } from './home-replicas'

/**
 * Sends decided cells to the replicas outside the home, that is, outside the datacenters that run
 * Paxos. These replicas take no part in rounds, so each atomic cell that they hold is decided, and
 * a local read may return it. If they got proposals, a read could return the value of a failed
 * `SETNX`.
 *
 * 1. A cell waits for `holdMs`, so that a newer cell of its key can replace it. The header of a
 *    large collection does not wait, because its elements would arrive first. If the home were lost
 *    at that point, the elements would not match the last header that has arrived.
 * 2. The cell is sent to one replica of each datacenter, which passes it on to the others there.
 * 3. Replicas that miss the cell get a hint.
 *
 * Cells with a transaction's lock stay in the home. Outside it, they would block plain writes, even
 * while the home is unreachable. The cell that ends the lock is sent anyway.
 */

/** The waiting cells are sent before `holdMs` is over once they exceed this many bytes. */
const BYTES_MAX = 4 * 1024 * 1024

export interface CellSpreaderParts {
  readonly view: () => ClusterView
  readonly acceptorAt: (view: ClusterView, seat: number) => Acceptor
  readonly hints: Pick<Hints, 'keep'>
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly tuning: PaxosTuning
}

interface Waiting {
  readonly partition: number
  readonly cell: Buffer
  readonly parent: StampText | undefined
}

export class CellSpreader {
  /** By the key's bytes as latin1. */
  private readonly waiting = new KeyMap<Waiting>()
  private bytes = 0
  private sending = 0
  private timer: Timer | undefined
  private closed = false

  constructor(private readonly parts: CellSpreaderParts) {}

  /** The number of cells that wait, or have not been confirmed. */
  get size(): number {
    return this.waiting.size + this.sending
  }

  /** @param cell Must be decided. @param parent See `Step.parent`. */
  add(partition: number, cell: Buffer, parent: StampText | undefined): void {
    if (isLocked(cell, 0)) return
    const name = cellKey(cell, 0).toString('latin1')
    const earlier = this.waiting.get(name)
    this.bytes += cell.length - (earlier?.cell.length ?? 0)
    // If the new cell only rewrites the waiting cell that it replaces, watches must still learn of
    // the waiting cell's change. They detect a change by the parent, so the earlier parent is kept.
    const isSame = earlier !== undefined && parent === versionOf(cell, 0)
    this.waiting.set(name, { partition, cell, parent: isSame ? earlier.parent : parent })
    const { heldCells, holdMs } = this.parts.tuning
    if (this.closed || this.waiting.size > heldCells || this.bytes > BYTES_MAX) this.sendAll()
    else if (isHeaderCell(cell, 0)) this.sendNow([name])
    else this.timer ??= this.parts.timers.after(holdMs, () => this.sendAll())
  }

  /** Sends a cell to the replicas in this node's datacenter. Resolves once one of them has it. */
  spread(call: Step): Promise<unknown> {
    const view = this.parts.view()
    const { partition, cell, parent } = call
    const seats = this.outsideOf(view, partition).get(view.ownDatacenter) ?? []
    const accept = stepWith(StepKind.accept, { epoch: view.map.epoch, partition }, cell!, parent)
    const taken = seats.map((seat) =>
      askReplica(this.parts.acceptorAt(view, seat), accept).catch((error) => {
        this.keepHints(view, [seat], call)
        throw error
      }),
    )
    return Promise.any(taken).then(
      () => null,
      ({ errors: [first] }: AggregateError) => (first ? Promise.reject(first) : null),
    )
  }

  /** Sends all cells that wait. Later cells are sent immediately. */
  close(): void {
    this.closed = true
    this.sendAll()
  }

  private sendAll(): void {
    this.timer?.cancel()
    this.timer = undefined
    this.sendNow([...this.waiting.keys()])
  }

  private sendNow(names: readonly string[]): void {
    // The calls compute their deadlines from this time.
    this.parts.time.refresh()
    const view = this.parts.view()
    for (const name of names) {
      const each = this.waiting.get(name)!
      this.waiting.delete(name)
      this.bytes -= each.cell.length
      const scope = { epoch: view.map.epoch, partition: each.partition }
      const call = stepWith(StepKind.spread, scope, each.cell, each.parent)
      for (const seats of this.outsideOf(view, each.partition).values()) {
        void this.send(view, seats, call)
      }
    }
  }

  private async send(view: ClusterView, seats: readonly number[], call: Step) {
    const hasSpace = (seat: number) => view.peers[seat]?.hasBudgetFor(call.cell!.length) === true
    const live = seats.filter((seat) => view.isLive(seat) && hasSpace(seat))
    const first = live.length === 0 ? undefined : chooseReceiver(live, call.partition)
    this.sending += 1
    try {
      if (view.datacenterOf(seats[0]!) === view.ownDatacenter) await this.spread(call)
      else if (first === undefined || this.closed) this.keepHints(view, seats, call)
      else await askReplica(this.parts.acceptorAt(view, first), call)
    } catch {
      if (!seats.includes(view.ownIndex)) this.keepHints(view, seats, call)
    } finally {
      this.sending -= 1
    }
  }

  private keepHints(view: ClusterView, seats: readonly number[], { partition, cell }: Step) {
    const row = view.rowOf(partition)
    const missed = replicaBits(row.targets, (seat) => seats.includes(seat))
    keepHints(this.parts.hints, { view, row, partition, missed, holding: 0 }, cell!, 0)
  }

  /** Returns the replicas that take no part in rounds, by datacenter. */
  private outsideOf(view: ClusterView, partition: number): Map<string, number[]> {
    const row = view.rowOf(partition)
    const byDatacenter = new Map<string, number[]>()
    for (const seat of seatsAmong(row, ~acceptorsOf(view, row))) {
      const datacenter = view.datacenterOf(seat)!
      byDatacenter.set(datacenter, [...(byDatacenter.get(datacenter) ?? []), seat])
    }
    return byDatacenter
  }
}
