import { forEachLimited } from '@cassiopeia/env'
import { KeyMap, type RepairPage, shareCqlPartition } from '@cassiopeia/protocol'
import { compareVersions, entryKey } from '@cassiopeia/storage'
import { CellCopier, CopyFailure } from './cell-copier'
import { DigestReader, type Listing } from './digest-reader'
import { judgeKey, type KeyVerdict } from './proof-rule'
import type { Participant } from './repair-calls'
import type { RepairContext, Work } from './repair-context'

/** A copy sends a batch of cells between replicas. At most this many copies run at a time. */
const COPIES_MAX = 8
/** The most keys in one copy. More keys are split into copies that read in parallel. */
const COPY_KEYS_MAX = 256
/**
 * A copy that a replica refuses is tried this many times before the partition is compared again. An
 * atomic operation on one of the keys causes such a refusal, and is usually over by then.
 */
const ATTEMPTS_MAX = 3

/** A batch of keys to copy. `route` is undefined if the keys differ although proven equal. */
interface Copy {
  readonly work: Work
  readonly route: { readonly from: Participant; readonly to: readonly Participant[] } | undefined
  readonly keys: Buffer[]
}

/**
 * Compares replicas by digests that are read page by page. It applies `proof-rule.ts` to each key:
 *
 * 1. `compare` reads the replicas' digests. A digest hashes the cells up to the repair cutoff into
 *    leaves, and lists the keys that have a later cell. A key that only some replicas have listed
 *    is copied immediately.
 * 2. `mend` reads the partitions with differing leaves again, and has all replicas list the keys of
 *    those leaves. It copies the cells that differ. If they differ only because their keys were
 *    overwritten during the comparison, the partition counts as equal.
 */
export class PagedComparison {
  private readonly copier: CellCopier
  /** The partitions that may differ, each with a bitmap of its differing leaves. */
  private readonly differing = new Map<Work, Buffer>()

  constructor(
    private readonly context: RepairContext,
    private readonly scope: RepairPage['scope'],
  ) {
    this.copier = new CellCopier(context)
  }

  /** Compares digests. @returns the partitions that may differ. */
  async compare(works: readonly Work[]): Promise<Work[]> {
    const { context, differing } = this
    for (const work of works) work.isCopied = false
    differing.clear()
    const { pause } = context.watch
    let size = pause === undefined ? works.length : context.sizes.stepPartitions
    for (let from = 0; from < works.length; ) {
      const some = context.unblocked(works.slice(from, from + size))
      from += size
      const reader = new DigestReader(context, some, this.scope)
      await reader.run((listings) => this.settle(listings))
      for (const work of context.unblocked(some)) {
        const leaves = reader.differingLeaves(work)
        if (leaves !== undefined) differing.set(work, leaves)
      }
      if (pause !== undefined) await pause()
      // Otherwise each further step would wait for a silent replica again.
      if (some.some((work) => context.isBlocked(work))) size = works.length
    }
    return works.filter((work) => differing.has(work) || work.isCopied)
  }

  /** Copies what `compare` has found. Sets `isCopied` on partitions that must be compared again. */
  mend(): Promise<void> {
    const { context, differing } = this
    const reader = new DigestReader(context, [...differing.keys()], this.scope, differing)
    return reader.run((listings) => this.settle(listings))
  }

  private async settle(listings: readonly Listing[]): Promise<void> {
    const copies = listings.flatMap((listing) => this.copiesFor(listing))
    const errors = await forEachLimited(copies.values(), COPIES_MAX, (copy) => this.perform(copy))
    if (errors.length > 0) throw errors[0]
  }

  private copiesFor({ work, entries }: Listing): Copy[] {
    const { context } = this
    const replicas = context.replicasOf(work)
    const copies: Copy[] = []
    const open = new KeyMap<Copy>()
    const add = (name: string, key: Buffer, route: () => Copy['route']): void => {
      let copy = open.get(name)
      if (copy === undefined || isFullBefore(copy, key)) {
        copy = { work, route: route(), keys: [] }
        open.set(name, copy)
        copies.push(copy)
      }
      copy.keys.push(key)
    }
    const { isMove, cutoffMs, relays } = context.plan
    const sites = relays && replicas.map((each) => relays.siteOf(each))
    for (const { key, versions } of byKey(entries)) {
      // A move of a partition needs the newest cell everywhere, even if each replica has a cell
      // above the cutoff.
      const verdict = judgeKey(
        versions,
        work.provenMs,
        isMove ? Number.POSITIVE_INFINITY : cutoffMs,
      )
      if (verdict?.kind === 'overtaken') context.watch.onOvertaken?.(1)
      else if (verdict?.kind === 'differs') this.onDiffered(work)
      else if (verdict?.kind === 'lost') add('lost', key, () => undefined)
      const routes = (verdict?.copies ?? []).flatMap((copy) => this.withNeededTargets(work, copy))
      for (const { from, to } of sites ? fromNeighbours(routes, versions, sites) : routes) {
        add(`${from} ${to}`, key, () => ({
          from: replicas[from]!,
          to: to.map((i) => replicas[i]!),
        }))
      }
    }
    return copies
  }

  /** Cells salvaged from a damaged replica go only to its heirs: see `salvage.ts`. */
  private withNeededTargets(work: Work, copy: KeyVerdict['copies'][number]): KeyVerdict['copies'] {
    if (work.salvaged === undefined) return [copy]
    const { context } = this
    const replicas = context.replicasOf(work)
    const to = copy.to.filter((i) => context.plan.relays!.isHeir(work.partition, replicas[i]!))
    return to.length === 0 ? [] : [{ from: copy.from, to }]
  }

  private async perform({ work, route, keys }: Copy): Promise<void> {
    const { context, copier } = this
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      if (context.isBlocked(work)) return
      try {
        if (route !== undefined) await copier.transfer(work, route.from, route.to, keys)
        else if (await copier.restore(work, keys)) this.onDiffered(work)
        return
      } catch (error) {
        if (!(error instanceof CopyFailure)) throw error
        const isRefused = error.cause.code === 'CASSIO_OVERLOADED'
        if (!isRefused) context.block(work, error.participant, error.message)
      }
    }
    work.isCopied = true
    if (context.plan.isMove) context.block(work, context.own, 'a replica refuses a cell for now')
  }

  private onDiffered(work: Work): void {
    work.isCopied = true
    this.context.noteDiffered(work)
  }
}

/** A CQL partition stays in one copy, because each further copy would send its tail again. */
function isFullBefore({ keys }: Copy, key: Buffer): boolean {
  return keys.length >= COPY_KEYS_MAX && !shareCqlPartition(key, keys.at(-1))
}

/** Reroutes a key's copies so that each target is served from its own datacenter if possible. */
function fromNeighbours(
  copies: KeyVerdict['copies'],
  versions: readonly (Buffer | undefined)[],
  sites: readonly (string | undefined)[],
): KeyVerdict['copies'] {
  return copies.flatMap(({ from, to }) => {
    const targets = new Map<number, number[]>()
    for (const target of to) {
      const near = versions.findIndex(
        (version, i) =>
          sites[i] === sites[target] &&
          !to.includes(i) &&
          version !== undefined &&
          compareVersions(version, versions[from]!) === 0,
      )
      const source = near < 0 ? from : near
      targets.set(source, [...(targets.get(source) ?? []), target])
    }
    return [...targets].map(([source, own]) => ({ from: source, to: own }))
  })
}

/** Merges the replicas' sorted lists of entries. Yields each key with every replica's entry. */
function* byKey(
  lists: Listing['entries'],
): Generator<{ key: Buffer; versions: (Buffer | undefined)[] }> {
  const next = lists.map(() => 0)
  for (;;) {
    const keys = lists.map((list, i) => list[next[i]!] && entryKey(list[next[i]!]!))
    const key = keys.reduce((a, b) => (b && (!a || b.compare(a) < 0) ? b : a))
    if (key === undefined) return
    const versions = lists.map((list, i) => (keys[i]?.equals(key) ? list[next[i]!++] : undefined))
    yield { key, versions }
  }
}
