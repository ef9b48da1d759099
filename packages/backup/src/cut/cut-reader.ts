import {
  CassioError,
  type CutPageParams,
  type CutSelection,
  isOfKind,
  type PackedPage,
} from '@cassiopeia/protocol'
import type { CellPage } from '../cells/cell-source'
import { HeldPages } from './held-pages'
import { type CollectedPage, type MergedPage, mergeRuns, PageCollector } from './merge-runs'
import type { PinnedNodes } from './pinned-nodes'
import { ReplicaCursor } from './replica-cursor'

/** The memory budget of one `CutReader.read`. It is split among the nodes, two pages each. */
const READ_BYTES = 32 * 1024 * 1024
const PAGE_BYTES_MAX = 1024 * 1024
const PAGE_BYTES_MIN = 32 * 1024

export interface CutReaderParts {
  readonly nodes: PinnedNodes
  readonly fetch: (address: string, call: Omit<CutPageParams, 'id'>) => Promise<PackedPage>
  /** Waits before another attempt. @throws if the cut (the snapshot) is closed meanwhile. */
  readonly pause: (earlierFailures: number) => Promise<void>
}

/** The partitions [`from`, `to`). In the first partition, only the keys above `afterKey`. */
export interface CutRange {
  readonly from: number
  readonly afterKey?: Buffer | undefined
  readonly to: number
}

class NodeFailure extends Error {
  constructor(
    readonly node: number,
    readonly reason: CassioError,
  ) {
    super(reason.message)
  }
}

/**
 * Reads a cut (a snapshot of all nodes' stores). The reader chooses nodes for each partition, and
 * merges the cells that they send. If a node fails, the reader chooses other nodes, and continues
 * after the last merged page. Switching is safe, because each key is read independently,
 * and each CQL partition from one choice of nodes (`HeldPages`).
 */
export class CutReader {
  constructor(private readonly parts: CutReaderParts) {}

  async *read(selection: CutSelection, range: CutRange): AsyncGenerator<CellPage> {
    const { nodes, pause } = this.parts
    let kept: readonly number[] | undefined
    for (let rest = range, stalls = 0; ; stalls += 1) {
      const { from, to } = rest
      const chosen = Array.from({ length: to - from }, (_, i) =>
        i === 0 && kept !== undefined ? nodes.keep(kept, stalls) : nodes.choose(from + i),
      )
      const held = new HeldPages(rest.afterKey, kept !== undefined)
      try {
        for await (const { page, lastKey } of this.holdBack(
          this.merge(selection, rest, chosen),
          held,
        )) {
          rest = { from: page.lastPartition, afterKey: lastKey, to: range.to }
          stalls = 0
          yield page
        }
        return
      } catch (error) {
        if (!(error instanceof NodeFailure)) throw error
        kept = held.isSplit ? chosen[rest.from - from] : undefined
        await pause(nodes.onFailure(error.node, error.reason))
      }
    }
  }

  private async *holdBack(
    pages: AsyncIterable<CollectedPage>,
    held: HeldPages,
  ): AsyncGenerator<MergedPage> {
    try {
      for await (const page of pages) yield* held.add(page)
    } catch (error) {
      if (error instanceof NodeFailure) yield* held.finishedPart()
      throw error
    }
    yield* held.takeAll()
  }

  private async *merge(
    selection: CutSelection,
    range: CutRange,
    chosen: readonly (readonly number[])[],
  ): AsyncGenerator<CollectedPage> {
    const { from, to } = range
    const cursors = this.openCursors(selection, range, chosen)
    const pages = new PageCollector()
    for (let partition = from; partition < to; partition += 1) {
      const replicas = chosen[partition - from]!.map((node) => cursors.get(node)!)
      for (;;) {
        for (const cursor of replicas) while (!cursor.enter(partition)) await cursor.load()
        const runs = replicas.filter(({ at, end }) => at < end)
        if (runs.length === 0) break
        mergeRuns(runs, pages)
        if (pages.closed.length > 0) yield* pages.closed.splice(0)
      }
    }
    pages.close()
    yield* pages.closed
  }

  /** @param chosen The nodes for each partition of the range. */
  private openCursors(
    selection: CutSelection,
    { from, afterKey }: CutRange,
    chosen: readonly (readonly number[])[],
  ): Map<number, ReplicaCursor> {
    const partitionsOf = new Map<number, number[]>()
    chosen.forEach((nodes, i) => {
      for (const node of nodes) {
        if (partitionsOf.get(node)?.push(from + i) === undefined) partitionsOf.set(node, [from + i])
      }
    })
    const share = Math.floor(READ_BYTES / (2 * partitionsOf.size))
    const bytesMax = Math.max(PAGE_BYTES_MIN, Math.min(PAGE_BYTES_MAX, share))
    const cursors = new Map<number, ReplicaCursor>()
    for (const [node, own] of partitionsOf) {
      const cursor = new ReplicaCursor(own, own[0] === from ? afterKey : undefined, (...page) =>
        this.fetch(node, { ...selection, partitions: page[0], afterKey: page[1], bytesMax }),
      )
      cursors.set(node, cursor)
    }
    return cursors
  }

  private async fetch(node: number, call: Omit<CutPageParams, 'id' | 'node'>): Promise<PackedPage> {
    const { nodes, fetch } = this.parts
    const { id, address } = nodes.all[node]!
    try {
      const page = await fetch(address, { ...call, node: id })
      nodes.onAnswer(node)
      return page
    } catch (error) {
      // A refused login or an abort is not the node's fault: any other node would fail too.
      const isNodesFault =
        error instanceof CassioError && !isOfKind(error.code, 'access', 'aborted')
      throw isNodesFault ? new NodeFailure(node, error) : error
    }
  }
}
