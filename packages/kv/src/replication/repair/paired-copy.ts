import { forEachLimited } from '@cassiopeia/env'
import { entryKey, splitEntries } from '@cassiopeia/storage'
import { CellCopier } from './cell-copier'
import { compareEntries, type Difference } from './entries'
import { ALL_LEAVES, type Participant, type RepairPeer } from './repair-calls'
import type { RepairContext, Work } from './repair-context'

/** The most partitions that are copied concurrently. */
const COPIES_MAX = 8

/**
 * Compares this node with each other replica in turn, key by key, and copies what differs. This
 * class is used when a partition moves.
 */
export class PairedCopy {
  private readonly copier: CellCopier

  constructor(private readonly context: RepairContext) {
    this.copier = new CellCopier(context)
  }

  async copyAll(works: readonly Work[]): Promise<void> {
    const waiting = works.toReversed().values()
    const errors = await forEachLimited(waiting, COPIES_MAX, (work) => this.copyOne(work))
    if (errors.length > 0) throw errors[0]
  }

  private async copyOne(work: Work): Promise<void> {
    for (const other of work.others) {
      try {
        await this.copy(work, other)
      } catch (error) {
        this.context.block(work, other, (error as Error).message)
        return
      }
    }
  }

  /** Exchanges the newest versions with `other`. Fetched cells go to the other replicas too. */
  private async copy(work: Work, other: Participant): Promise<void> {
    const { epoch } = this.context.plan
    const { partition, provenMs } = work
    const call = { epoch, partition, ...this.context.limits, provenMs, leaves: ALL_LEAVES }
    let afterKey: Buffer | undefined
    do {
      const cursor = afterKey === undefined ? {} : { afterKey }
      const theirs = await other.peer.list({ ...call, ...cursor })
      const mine = await this.listOwn({ ...call, ...cursor }, theirs.until)
      const entries = splitEntries(theirs.entries).filter((entry) => !isAfter(entry, mine.until))
      this.context.watch.onCompared?.(mine.entries.length + entries.length)
      const differences = compareEntries(mine.entries, entries)
      await this.exchange(work, other, differences)
      afterKey = mine.until
    } while (afterKey !== undefined)
  }

  /**
   * Lists this node's entries (keys with their versions) up to and including the key `until`, if
   * given. The list may end at an earlier key, because the range may hold millions of entries here.
   */
  private async listOwn(
    call: Parameters<RepairPeer['list']>[0],
    until: Buffer | undefined,
  ): Promise<{ entries: Buffer[]; until: Buffer | undefined }> {
    const entries: Buffer[] = []
    let cursor = call
    for (;;) {
      const page = await this.context.own.peer.list(cursor)
      for (const entry of splitEntries(page.entries)) {
        if (isAfter(entry, until)) return { entries, until }
        entries.push(entry)
      }
      if (page.until === undefined) return { entries, until }
      if (until !== undefined && Buffer.compare(page.until, until) >= 0) return { entries, until }
      if (entries.length >= this.context.sizes.examinedCells) return { entries, until: page.until }
      cursor = { ...call, afterKey: page.until }
    }
  }

  private async exchange(
    work: Work,
    other: Participant,
    differences: readonly Difference[],
  ): Promise<void> {
    const wanted = differences.filter(({ pull }) => pull).map(({ key }) => key)
    // A version that was missing here may be missing at the remaining replicas too.
    const thirds = work.others.filter((each) => each !== other)
    await this.copier.transfer(work, other, [this.context.own, ...thirds], wanted)
    const lacking = differences.filter(({ push }) => push).map(({ key }) => key)
    await this.copier.transfer(work, this.context.own, [other], lacking)
  }
}

function isAfter(entry: Buffer, until: Buffer | undefined): boolean {
  return until !== undefined && Buffer.compare(entryKey(entry), until) > 0
}
