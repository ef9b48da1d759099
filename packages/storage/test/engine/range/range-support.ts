/** Reads short ranges with promises, and computes what they should return. */
import type { SimProcess, Simulation } from '@cassiopeia/env'
import { cellKey, cellSize, keyHash } from '@cassiopeia/protocol'
import {
  type CellStore,
  NEVER_PROVEN,
  type RangePage,
  type RangeSink,
  type ShortRange,
  type StorePorts,
} from '../../../src'
import { makeCell, openClient, simulate, type TestOptions } from '../../support'

export const UNLIMITED = { cellsMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY }

/**
 * Opens a store in which the first digit of a key is its partition.
 * @param keys All keys outside partition 0.
 */
export async function openFewPartitions(
  ports: StorePorts,
  keys: readonly string[],
  options: TestOptions = {},
): Promise<{ store: CellStore; write: (cells: readonly Buffer[]) => Promise<void> }> {
  const hashOf = (key: Buffer) => keyHash(key, 0, key.length)
  const partitions = new Map(keys.map((key) => [hashOf(Buffer.from(key)), Number(key[0])]))
  const partitionOf = (hash: number) => partitions.get(hash) ?? 0
  const { store } = await openClient(ports, { ...options, partitionOf })
  /** Writes the cells as one group. */
  const write = (cells: readonly Buffer[]) =>
    new Promise<void>((resolve, reject) => {
      let left = cells.length
      const sink = {
        ignoresNewer: true,
        onWritten: () => {
          left -= 1
          if (left === 0) resolve()
        },
        onWriteFailed: (_token: number, error: Error) => reject(error),
      }
      const bytes = cells.reduce((sum, { length }) => sum + length, 0)
      const refusal = store.group(bytes, () => {
        for (const cell of cells) {
          const hash = hashOf(cellKey(cell, 0))
          store.write(cell, 0, partitionOf(hash), hash, sink, 0)
        }
      })
      if (refusal !== undefined) reject(refusal)
    })
  return { store, write }
}

export interface Page {
  readonly cells: Buffer[]
  readonly skipped: number
  /** Undefined when the page is complete. */
  readonly lastKey: Buffer | undefined
}

function copyOf(page: RangePage): Page {
  const cells: Buffer[] = []
  for (let at = 0; at < page.bytes; at += cellSize(page.cells, at)) {
    cells.push(Buffer.from(page.cells.subarray(at, at + cellSize(page.cells, at))))
  }
  if (cells.length !== page.count) throw new Error('the page has another count')
  return { cells, skipped: page.skipped, lastKey: page.isComplete ? undefined : page.lastKey() }
}

export function readPage(store: CellStore, range: ShortRange): Promise<Page> {
  return new Promise((resolve, reject) => {
    const sink: RangeSink = {
      onRange: (_token, page) => resolve(copyOf(page)),
      onRangeFailed: (_token, error) => reject(error),
    }
    const [lower, upper] = [range.lower, range.upper].map((key) => key && Buffer.from(key))
    store.readRange({ ...range, lower, upper }, sink, 0)
    // The store has its own copies of the keys if it answers later.
    lower?.fill(0xff)
    upper?.fill(0)
  })
}

/** @returns undefined when the store cannot answer within the turn. */
export function readPageNow(store: CellStore, range: ShortRange): Page | undefined {
  let found: Page | undefined
  const sink: RangeSink = {
    onRange: (_token, page) => {
      found = copyOf(page)
    },
    onRangeFailed: (_token, error) => {
      throw error
    },
  }
  if (store.readRangeNow(range, sink, 0) !== (found !== undefined)) throw new Error('it has lied')
  return found
}

/** The part of a range that follows `lastKey`. */
export function restOf(range: ShortRange, lastKey: Buffer): ShortRange {
  if (range.reverse === true) return { ...range, upper: lastKey }
  return { ...range, lower: Buffer.concat([lastKey, Buffer.alloc(1)]) }
}

export async function readAllPages(store: CellStore, range: ShortRange): Promise<Buffer[]> {
  const cells: Buffer[] = []
  for (let rest = range; ; ) {
    const page = await readPage(store, rest)
    cells.push(...page.cells)
    if (page.lastKey === undefined) return cells
    rest = restOf(range, page.lastKey)
  }
}

/** Those cells of one partition that lie between the range's bounds, in its direction. */
export function cellsIn(
  cells: Iterable<Buffer>,
  { lower, upper, reverse }: Pick<ShortRange, 'lower' | 'upper' | 'reverse'>,
): Buffer[] {
  const sign = reverse === true ? -1 : 1
  return [...cells]
    .map((cell) => ({ cell, key: cellKey(cell, 0) }))
    .filter(({ key }) => lower === undefined || key.compare(lower) >= 0)
    .filter(({ key }) => upper === undefined || key.compare(upper) < 0)
    .sort((a, b) => sign * a.key.compare(b.key))
    .map(({ cell }) => cell)
}

export const keyOf = (i: number, partition = 0) => `${partition}/${String(i).padStart(6, '0')}`
export const numbers = (count: number, from = 0) =>
  Array.from({ length: count }, (_, i) => from + i)
export const cellsOf = (list: readonly number[], ms: number, value = 'v') =>
  list.map((i) => makeCell({ key: keyOf(i), ms, value }))

type World = Awaited<ReturnType<typeof openFewPartitions>> & { sim: Simulation; node: SimProcess }

export function testStore(
  name: string,
  options: TestOptions,
  run: (world: World) => Promise<void>,
): void {
  test(`short ranges: ${name}`, async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const opened = await openFewPartitions(node.ports, [], { proof: NEVER_PROVEN, ...options })
      await run({ ...opened, sim, node })
      await opened.store.close()
    })
  })
}
