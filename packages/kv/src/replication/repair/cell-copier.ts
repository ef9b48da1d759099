import {
  CassioError,
  CELL_STAMP_AT,
  cellKey,
  expiredTombstone,
  invariant,
  isTombstone,
  keepsFence,
  type RepairCells,
  reconcile,
  shareCqlPartition,
  stampMs,
  totalLength,
  WHOLE_BYTES_MAX,
} from '@cassiopeia/protocol'
import { isDeadIn } from '@cassiopeia/storage'
import { cellsByKey } from '../replica/read-cell'
import { SourceFailure } from '../replica/streams'
import { isStatementCell, statementEntries } from '../statement-copies/whole-rule'
import { restoreStatements } from './lost-statements'
import type { Participant } from './repair-calls'
import type { RepairContext, Work } from './repair-context'

/** A replica has failed to send cells, or to store them. */
export class CopyFailure extends Error {
  constructor(
    readonly participant: Participant,
    override readonly cause: CassioError,
  ) {
    super(cause.message)
  }
}

/**
 * Copies cells between the replicas of a repair session. Its methods throw `CopyFailure`.
 *
 * A cell is proven if its stamp is at most `Work.provenMs`: an earlier comparison has shown that
 * all replicas had it. A cell is dead if it is a tombstone or has expired.
 */
export class CellCopier {
  constructor(private readonly context: RepairContext) {}

  /**
   * Copies the newest cells of keys from one replica to others. If a CQL statement wrote such a
   * cell, its other cells are copied too, so that no replica gets only a part of the statement.
   * Proven cells are left out.
   */
  async transfer(
    work: Work,
    from: Participant,
    to: readonly Participant[],
    keys: readonly Buffer[],
  ): Promise<void> {
    invariant(!to.includes(from), 'no replica copies to itself')
    const { plan, watch } = this.context
    if (plan.relays !== undefined) {
      for (let at = 0; at < keys.length; ) {
        const call = { epoch: plan.epoch, partition: work.partition, keys: keys.slice(at) }
        const sent = plan.relays.send(from, to, { ...call, hasStreams: true })
        const { looked, cells, bytes, cut } = await blaming(from, sent)
        if (cut !== undefined) await this.stream(work, from, to, cut)
        watch.onCopied(cells, bytes)
        if (to.includes(this.context.own)) watch.admit?.(work.partition, bytes)
        at += looked
      }
      return
    }
    for (let left = keys; left.length > 0; ) {
      let { cells, looked, isCut } = await this.fetch(work, from, left, 0, WHOLE_BYTES_MAX)
      if (isCut === true) {
        await this.stream(work, from, to, statementEntries(cells))
        cells = cells.filter((cell) => !isStatementCell(cell, 0))
      }
      const sent = cellsByKey(cells.filter((cell) => isStatementCell(cell, 0)))
      left = left.slice(looked)
      if (sent.size > 0) left = left.filter((key) => !sent.has(key.toString('latin1')))
      const unproven = cells.filter((cell) => !isProven(cell, work))
      const ended = cells.filter((cell) => isProven(cell, work) && this.hasEnded(cell))
      await this.apply(work, to, unproven)
      await this.apply(
        work,
        [from, ...to],
        ended.map((cell) => expiredTombstone(cell, 0)),
      )
    }
  }

  /**
   * Copies the recent cells of a CQL partition when they are too large for one message. A target
   * gets them from a replica in its own datacenter if one has them, so they cross the link once.
   */
  private async stream(
    { partition }: Work,
    from: Participant,
    to: readonly Participant[],
    entries: readonly Buffer[],
  ): Promise<void> {
    const { plan, watch, own } = this.context
    const cut = { epoch: plan.epoch, partition, entries }
    const holders = [from]
    for (const target of to) {
      const site = plan.relays?.siteOf(target)
      const source = holders.find((each) => plan.relays?.siteOf(each) === site) ?? from
      const copied = own.streams!().copy({ from: source.seat, to: target.seat }, cut)
      watch.onCopied(entries.length, await blaming(target, copied, source))
      holders.push(target)
    }
  }

  /**
   * Makes the replicas equal for keys that differ although their cells are proven. These keys are
   * fetched from all replicas, because the replicas' digests leave out proven dead cells, and such
   * a cell may be the newest.
   *
   * @returns whether any replica has stored a cell.
   */
  async restore(work: Work, keys: readonly Buffer[]): Promise<boolean> {
    const { plan, watch, sizes } = this.context
    const { partition, provenMs } = work
    const replicas = this.context.replicasOf(work)
    let isChanged = false
    for (let at = 0; at < keys.length; ) {
      const answers = await Promise.all(replicas.map((each) => this.fetch(work, each, keys, at)))
      const looked = Math.min(...answers.map((answer) => answer.looked))
      const held = answers.map(({ cells }) => cellsByKey(cells))
      const lacking = replicas.map((): Buffer[] => [])
      for (const key of keys.slice(at, at + looked)) {
        const versions = held.map((cells) => cells.get(key.toString('latin1')))
        const newest = this.newestProven(versions, work)
        versions.forEach((version, i) => {
          if (newest !== undefined && this.lacks(version, newest)) lacking[i]!.push(newest)
        })
      }
      at += looked
      for (const [i, replica] of replicas.entries()) {
        const others = await this.restoreRows(work, replica, lacking[i]!, answers)
        isChanged ||= others.length < lacking[i]!.length
        for (const cells of inBatches(others, sizes.messageBytes)) {
          const call = { epoch: plan.epoch, partition, provenMs, cells }
          const { applied } = await blaming(replica, replica.peer.restore(call))
          watch.onCopied(cells.length, totalLength(cells))
          isChanged ||= applied > 0
        }
      }
    }
    return isChanged
  }

  /**
   * Restores the lost cells of CQL statements, each from the replica whose answer has it.
   * @returns the other lost cells.
   */
  private async restoreRows(
    work: Work,
    to: Participant,
    lost: readonly Buffer[],
    answers: readonly RepairCells[],
  ): Promise<readonly Buffer[]> {
    const { plan, watch, own } = this.context
    const rows = new Set(lost.filter((cell) => isStatementCell(cell, 0)))
    if (rows.size === 0) return lost
    const call = {
      epoch: plan.epoch,
      partition: work.partition,
      provenMs: work.provenMs,
      aboveMs: 0,
    }
    for (const [i, from] of this.context.replicasOf(work).entries()) {
      const cells = answers[i]!.cells.filter((cell) => rows.has(cell))
      const restored = restoreStatements(own.streams!(), { from, to }, cells, call)
      watch.onCopied(cells.length, await blaming(to, restored, from))
    }
    return lost.filter((cell) => !rows.has(cell))
  }

  /** The cell that all replicas should have; undefined if the key was written again meanwhile. */
  private newestProven(versions: readonly (Buffer | undefined)[], work: Work): Buffer | undefined {
    const newest = versions.reduce((a, b) => (b && (!a || reconcile(b, 0, a, 0) > 0) ? b : a))
    if (newest === undefined || !isProven(newest, work)) return undefined
    const isPurged = versions.includes(undefined) && this.hasEnded(newest)
    return isPurged ? expiredTombstone(newest, 0) : newest
  }

  /** Whether a replica needs `newest`. A dead cell without a fence only hides a live one. */
  private lacks(version: Buffer | undefined, newest: Buffer): boolean {
    const { cutoffMs, judgedMs = cutoffMs } = this.context.limits
    if (version !== undefined && reconcile(version, 0, newest, 0) >= 0) return false
    if (!isDeadIn(newest, 0, judgedMs) || keepsFence(newest, 0)) return true
    return version !== undefined && !isDeadIn(version, 0, judgedMs)
  }

  /** Fetches one message's worth of keys from index `at` on. `looked` counts the keys covered. */
  private async fetch(
    { partition }: Work,
    from: Participant,
    all: readonly Buffer[],
    at: number,
    wholeBytesMax = 0,
  ): Promise<RepairCells> {
    const { plan, sizes } = this.context
    const keys = all.slice(at, at + sizes.messageKeys)
    const call = { epoch: plan.epoch, partition, keys, wholeBytesMax }
    const found = await blaming(from, from.peer.fetch(call))
    return { ...found, looked: Math.min(found.looked, keys.length) }
  }

  private async apply(
    { partition }: Work,
    to: readonly Participant[],
    all: readonly Buffer[],
  ): Promise<void> {
    const { plan, sizes, watch } = this.context
    for (const cells of inBatches(all, sizes.messageBytes)) {
      const call = { epoch: plan.epoch, partition, cells }
      if (to.includes(this.context.own)) watch.admit?.(partition, totalLength(cells))
      await Promise.all(to.map((each) => blaming(each, each.peer.apply(call))))
      watch.onCopied(cells.length, totalLength(cells))
    }
  }

  /**
   * Whether a replica may have purged this proven value as expired, although it has not expired by
   * the present clocks. All replicas had the value once, and replicas purge only dead cells. So if
   * a replica lacks the value, the value expired there by a clock that was ahead and has been
   * corrected since. Reads have reported the value as gone, so repair deletes it everywhere.
   * Otherwise the result of a read would depend on the replica until the value expires.
   */
  private hasEnded(cell: Buffer): boolean {
    const { cutoffMs, judgedMs } = this.context.limits
    if (judgedMs === undefined || isTombstone(cell, 0)) return false
    return isDeadIn(cell, 0, cutoffMs) && !isDeadIn(cell, 0, judgedMs)
  }
}

function isProven(cell: Buffer, { provenMs }: Work): boolean {
  return provenMs > 0 && stampMs(cell, CELL_STAMP_AT) <= provenMs
}

async function blaming<Answer>(
  participant: Participant,
  call: Promise<Answer>,
  source: Participant = participant,
): Promise<Answer> {
  try {
    return await call
  } catch (error) {
    if (error instanceof SourceFailure) throw new CopyFailure(source, error)
    throw error instanceof CassioError ? new CopyFailure(participant, error) : error
  }
}

/** A batch never ends within a CQL partition. */
function* inBatches(cells: readonly Buffer[], bytesMax: number): Generator<Buffer[]> {
  let batch: Buffer[] = []
  let bytes = 0
  for (const cell of cells) {
    const isFull = batch.length > 0 && bytes + cell.length > bytesMax
    if (isFull && !shareCqlPartition(cellKey(cell, 0), cellKey(batch.at(-1)!, 0))) {
      yield batch
      batch = []
      bytes = 0
    }
    batch.push(cell)
    bytes += cell.length
  }
  if (batch.length > 0) yield batch
}
