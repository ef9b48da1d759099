import { CELL_STAMP_AT, cellKey, STAMP_MS_MAX, stampMs, totalLength } from '@cassiopeia/protocol'
import { entryKey, splitEntries } from '@cassiopeia/storage'
import { leaverForDamage } from '../../cluster/members/rebalance/damaged-replicas'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { type LostStatements, restoreStatements } from '../repair/lost-statements'
import { ALL_LEAVES, type RepairPeer } from '../repair/repair-calls'
import { cellsByKey, covers } from '../replica/read-cell'
import { isStatementCell } from '../statement-copies/whole-rule'
import type { DamageSurvey } from './damage-survey'
import type { MoverPorts } from './mover-ports'

const ALL_CELLS = {
  leaves: ALL_LEAVES,
  provenMs: 0,
  cutoffMs: STAMP_MS_MAX - 1,
}

/**
 * Refills the incomplete replicas (`RepairState.isIncomplete`) that take part in the comparison of
 * a moving partition. The comparison alone would lose data: it leaves out holders whose writes the
 * participants should have, and a replica ignores the cells below its proof. So these replicas
 * first get what they lack from every holder that answers.
 *
 * A holder with a damaged block gives what it can read. Below the proof that may be a deleted value
 * (`repair/salvage.ts`), so these cells are taken only if no intact holder has them.
 *
 * Nothing is proven while a partition moves, so no further tombstone can be purged meanwhile.
 */
export class Refill {
  private readonly call: { readonly epoch: number; readonly partition: number }

  constructor(
    private readonly view: ClusterView,
    partition: number,
    private readonly ports: Pick<MoverPorts, 'streams' | 'participant' | 'limits'>,
    private readonly onCopied: (bytes: number) => void,
  ) {
    this.call = { epoch: view.map.epoch, partition }
  }

  /** @param taking The seats that take part in the comparison. @throws Error if it must wait. */
  async run(survey: DamageSurvey, taking: readonly number[]): Promise<void> {
    const { view } = this
    const { partition } = this.call
    const { holders, move, sites } = view.rowOf(partition)
    const needed = [...taking, leaverForDamage(view, partition)]
    const live = holders.filter((seat) => view.isLive(seat) || needed.includes(seat))
    if (!live.every((seat) => survey.has(seat))) throw new Error('a replica does not answer')
    const isDamaged = (seat: number) => survey.get(seat)!.partitions.includes(partition)
    const isIncomplete = (seat: number) => survey.get(seat)!.incomplete?.includes(partition)
    const readable = live.filter((seat) => !isDamaged(seat))
    const targets = readable.filter((seat) => isIncomplete(seat) && taking.includes(seat))
    if (targets.length === 0) return
    if (live.some((seat) => isDamaged(seat) && survey.get(seat)!.isDistrusted))
      throw new Error('a damaged replica may have the only copy of some data')
    const provenMs = await this.highestProof(live)
    const hasIntact = !readable.every(isIncomplete)
    for (const to of targets) {
      for (const from of live.filter((seat) => seat !== to)) {
        const isSalvage = isDamaged(from)
        // The comparison copies the later cells of its participants. Those of another datacenter
        // may be undecided.
        const isNear = from === move?.leaver || sites?.of(from) === sites?.of(to)
        const wantsLater = isNear && !taking.includes(from)
        const wantsProven = provenMs > 0 && !(isSalvage && hasIntact)
        if (!wantsLater && !wantsProven) continue
        const isProven = (cell: Buffer) => stampMs(cell, CELL_STAMP_AT) <= provenMs && provenMs > 0
        const call = { ...this.call, isSalvage, provenMs, aboveMs: wantsProven ? 0 : provenMs }
        for await (const lacking of this.lacking(from, to, isSalvage)) {
          const wanted = lacking.filter((cell) => (isProven(cell) ? wantsProven : wantsLater))
          const cells = await this.restoreRows(from, to, wanted, call)
          const later = cells.filter((cell) => !isProven(cell))
          await this.restore(to, cells.filter(isProven), provenMs)
          await this.apply(to, later).catch((error) => {
            // No round may be able to read the key, and so lift a promise that refuses its cell.
            if (!isSalvage) throw error
            return this.restore(to, later, provenMs)
          })
        }
      }
    }
  }

  /** Restores the cells of CQL statements. @returns the other cells. */
  private async restoreRows(
    from: number,
    to: number,
    cells: Buffer[],
    call: LostStatements,
  ): Promise<Buffer[]> {
    const { streams, participant } = this.ports
    const route = { from: participant(this.view, from), to: participant(this.view, to) }
    const rows = cells.filter((cell) => isStatementCell(cell, 0))
    this.onCopied(await restoreStatements(streams(), route, rows, call))
    return cells.filter((cell) => !isStatementCell(cell, 0))
  }

  private async highestProof(seats: readonly number[]): Promise<number> {
    const call = { epoch: this.call.epoch, partitions: [this.call.partition], cutoffMs: 0 }
    const answers = await Promise.all(seats.map((seat) => this.peerAt(seat).begin(call)))
    return Math.max(...answers.flatMap(({ provenMs }) => provenMs))
  }

  /** Yields the cells of `from` that `to` lacks, one message's worth at a time. */
  private async *lacking(from: number, to: number, isSalvage: boolean): AsyncGenerator<Buffer[]> {
    const source = this.peerAt(from)
    const call = { ...this.call, isSalvage }
    let afterKey: Buffer | undefined
    do {
      const page = await source.list({ ...call, ...ALL_CELLS, ...(afterKey && { afterKey }) })
      const listed = splitEntries(page.entries).map((entry) => entryKey(entry))
      for (let at = 0; at < listed.length; ) {
        const keys = listed.slice(at, at + this.ports.limits.messageKeys)
        const present = await this.peerAt(to).fetch({ ...this.call, keys })
        const { cells, looked } = await source.fetch({
          ...call,
          keys: keys.slice(0, present.looked),
        })
        this.onCopied(totalLength(cells))
        const held = cellsByKey(present.cells)
        yield cells.filter((cell) => !covers(held.get(cellKey(cell, 0).toString('latin1')), cell))
        at += looked
      }
      afterKey = page.until
    } while (afterKey !== undefined)
  }

  private async apply(seat: number, cells: readonly Buffer[]): Promise<void> {
    if (cells.length > 0) await this.peerAt(seat).apply({ ...this.call, cells })
  }

  private async restore(seat: number, cells: readonly Buffer[], provenMs: number): Promise<void> {
    if (cells.length === 0) return
    await this.peerAt(seat).restore({ ...this.call, cells, provenMs, passesPromises: true })
  }

  private peerAt(seat: number): RepairPeer {
    return this.ports.participant(this.view, seat).peer
  }
}
