import { invariant, type RepairPage, type RepairPaged, totalLength } from '@cassiopeia/protocol'
import { DIGEST_LEAVES, entryKey, PAGE_LEAF_BYTES, splitEntries } from '@cassiopeia/storage'
import type { Participant } from './repair-calls'
import { DAMAGED, type RepairContext, type Work } from './repair-context'

const NO_BYTES: Buffer = Buffer.alloc(0)

/**
 * What one replica has sent so far of a partition's digest. The digest arrives in pages. A page has
 * leaf hashes, each for one bucket of keys, and entries, which list single keys and their versions.
 */
class Received {
  /** The leaves of the last page. Most partitions have one page, whose bytes compare quickly. */
  private leaves = NO_BYTES
  /** Each leaf's hash, summed over the earlier pages, as two 32-bit halves. */
  private words: Uint32Array | undefined
  /** The entries that `take` has not removed yet, back to back in key order. */
  entries = NO_BYTES
  /** The last key that the pages cover; undefined before the first page and after the last. */
  until: Buffer | undefined
  isComplete = false

  add({ leaves, entries }: RepairPaged['parts'][number], until: Buffer | undefined): void {
    if (this.leaves.length > 0) this.sums()
    this.leaves = leaves
    this.entries = this.entries.length === 0 ? entries : Buffer.concat([this.entries, entries])
    this.until = until
    this.isComplete = until === undefined
  }

  /** If false, only `sums` can tell whether the leaves are equal. */
  hasLeavesOf({ words, leaves }: Received): boolean {
    return this.words === undefined && words === undefined && areEqual(this.leaves, leaves)
  }

  /** Returns `words`, with the last page added. */
  sums(): Uint32Array {
    const { leaves } = this
    this.words ??= new Uint32Array(DIGEST_LEAVES * 2)
    for (let at = 0; at < leaves.length; at += PAGE_LEAF_BYTES) {
      this.words[2 * leaves[at]!]! += leaves.readUInt32BE(at + 1)
      this.words[2 * leaves[at]! + 1]! += leaves.readUInt32BE(at + 5)
    }
    this.leaves = NO_BYTES
    return this.words
  }

  /** Removes the entries up to a key, inclusive; all if it is undefined. */
  take(until: Buffer | undefined): Buffer[] {
    const entries = splitEntries(this.entries)
    const end = until ? entries.findIndex((entry) => entryKey(entry).compare(until) > 0) : -1
    const taken = end < 0 ? entries : entries.slice(0, end)
    this.entries = end < 0 ? NO_BYTES : this.entries.subarray(totalLength(taken))
    return taken
  }
}

function areEqual(a: Buffer, b: Buffer): boolean {
  return a.length === b.length && (a.length === 0 || a.equals(b))
}

/** The entries of some consecutive keys of a partition, from each of its replicas. */
export interface Listing {
  readonly work: Work
  /** In the order of `RepairContext.replicasOf`. */
  readonly entries: readonly (readonly Buffer[])[]
}

/**
 * Reads the digests of partitions from all their replicas, page by page.
 *
 * Each replica chooses where its pages end, so the pages do not line up. Leaf hashes are simply
 * added up. An entry waits until the pages of all replicas have got past its key. A replica is not
 * asked while it has a message's worth of waiting entries, which bounds the memory. The replica
 * that is furthest behind has no waiting entries, so the reading always makes progress.
 */
export class DigestReader {
  /** Maps each partition to its replicas' digests, in the order of `RepairContext.replicasOf`. */
  private readonly received = new Map<Work, readonly Received[]>()
  /** For each replica, the partitions that it holds. */
  private readonly shares: ReadonlyMap<Participant, readonly Work[]>

  /** @param listedLeaves The leaves whose keys replicas must list: see `RepairPage`. */
  constructor(
    private readonly context: RepairContext,
    private readonly works: readonly Work[],
    private readonly scope: RepairPage['scope'],
    private readonly listedLeaves?: ReadonlyMap<Work, Buffer>,
  ) {
    this.shares = context.shares(works)
    for (const work of works) {
      this.received.set(
        work,
        context.replicasOf(work).map(() => new Received()),
      )
    }
  }

  /** Reads all pages. A replica that fails blocks the partitions that it has not completed. */
  async run(onListed: (listings: readonly Listing[]) => Promise<void>): Promise<void> {
    const { context } = this
    for (;;) {
      const open = [...this.shares.keys()].filter((each) => this.leftOf(each).length > 0)
      if (open.length === 0) return
      if ((await context.watch.mayContinue?.()) === false) {
        for (const work of context.unblocked(this.works)) {
          context.block(work, context.own, 'the comparison was stopped')
        }
        return
      }
      const asked = open.filter((each) => this.waitingBytes(each) < context.sizes.messageBytes)
      invariant(asked.length > 0, 'the replica that is furthest behind has no waiting entries')
      await Promise.all(
        asked.map((each) => context.ask(each, this.leftOf(each), this.readPage.bind(this))),
      )
      await onListed(context.unblocked(this.works).flatMap((work) => this.takeListing(work) ?? []))
    }
  }

  /** One bit for each leaf that is not the same on all replicas; undefined if there is none. */
  differingLeaves(work: Work): Buffer | undefined {
    const all = this.received.get(work)!
    if (all.every((each, i) => i === 0 || each.hasLeavesOf(all[0]!))) return undefined
    const [own, ...others] = all.map((each) => each.sums())
    let bits: Buffer | undefined
    for (const other of others) {
      for (let word = 0; word < DIGEST_LEAVES * 2; word += 1) {
        if (own![word] === other[word]) continue
        bits ??= Buffer.alloc(DIGEST_LEAVES / 8)
        bits[word >>> 4]! |= 1 << ((word >>> 1) & 7)
      }
    }
    return bits
  }

  private async readPage(participant: Participant, all: readonly Work[]): Promise<void> {
    const { context, scope, listedLeaves } = this
    // Salvage (reading a damaged replica) applies to all partitions of a page, or to none.
    const isSalvage = all[0]!.salvaged === participant
    const end = all.findIndex(({ salvaged }) => (salvaged === participant) !== isSalvage)
    const left = end < 0 ? all : all.slice(0, end)
    invariant(!isSalvage || scope === 'partial', 'only cells above the proof are salvaged')
    const afterKey = this.of(left[0]!, participant).until
    const { parts, until, damaged, cells } = await participant.peer.page({
      epoch: context.plan.epoch,
      partitions: left.map(({ partition }) => partition),
      ...context.limits,
      provenMs: left.map(({ provenMs }) => provenMs),
      scope,
      ...(isSalvage && { isSalvage }),
      ...(afterKey && { afterKey }),
      ...(listedLeaves && { listedLeaves: left.map((work) => listedLeaves.get(work)!) }),
    })
    context.watch.onCompared?.(cells)
    parts.forEach((part, i) => {
      const work = left[i]!
      if (damaged.includes(work.partition)) context.block(work, participant, DAMAGED)
      else this.of(work, participant).add(part, i === parts.length - 1 ? until : undefined)
    })
  }

  /** Removes and returns the entries of the keys that all replicas have got past. */
  private takeListing(work: Work): Listing | undefined {
    const all = this.received.get(work)!
    if (all.every(({ entries }, i) => i === 0 || areEqual(entries, all[0]!.entries))) {
      // Keys that all replicas list alike need no copy.
      for (const each of all) each.entries = NO_BYTES
      return undefined
    }
    let limit: Buffer | undefined
    for (const { until, isComplete } of all) {
      if (isComplete) continue
      if (until === undefined) return undefined
      if (limit === undefined || until.compare(limit) < 0) limit = until
    }
    const entries = all.map((each) => each.take(limit))
    return entries.some(({ length }) => length > 0) ? { work, entries } : undefined
  }

  private leftOf(participant: Participant): Work[] {
    const mine = this.context.unblocked(this.shares.get(participant)!)
    return mine.filter((work) => !this.of(work, participant).isComplete)
  }

  private waitingBytes(participant: Participant): number {
    let bytes = 0
    for (const work of this.context.unblocked(this.shares.get(participant)!)) {
      bytes += this.of(work, participant).entries.length
    }
    return bytes
  }

  private of(work: Work, participant: Participant): Received {
    return this.received.get(work)![work.others.indexOf(participant) + 1]!
  }
}
