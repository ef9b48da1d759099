/**
 * Shared by the lockstep tests: random options, cells and operations, and what a reader can see.
 */
import type { KeyedRandom } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellKey,
  crc32,
  FEATURE_LEVEL_MAX,
  formatStamp,
  isExpired,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import { NEVER_PROVEN, PROVEN_ALONE, type ShortRange } from '../src'
import { WRITABLE_LEVEL_MIN } from '../src/manifest/writable-level'
import { cellsIn, readAllPages } from './engine/range/range-support'
import {
  copyCell,
  type Model,
  makeCell,
  PARTITIONS,
  partitionOf,
  type TestClient,
  type TestOptions,
} from './support'

/**
 * Which stamps are written, which decides what a reader may see of a deleted key.
 *
 * - 'ties': few different stamps, so that many writes have an equal or an older one. Tombstones are
 *   never removed, because a store without the tombstone would rightly accept an older cell.
 * - 'rising': each stamp is above all earlier ones, and tombstones are removed.
 */
export type Stamps = 'ties' | 'rising'

export function randomStamps(random: KeyedRandom): Stamps {
  return random.chance(0.5) ? 'ties' : 'rising'
}

/** Very small limits, so that a few kilobytes cause new segments, flushes, merges and evictions. */
export function randomOptions(random: KeyedRandom, stamps: Stamps): TestOptions {
  return {
    sync: (['group', 'periodic', 'none'] as const)[random.below(3)],
    syncIntervalMs: 1 + random.below(50),
    segmentBytes: 1_024 * (1 + random.below(16)),
    inlineWriteBytesMax: [0, 1_024, 64 * 1_024][random.below(3)],
    readInPlace: random.chance(0.5),
    memoryBytesMax: 1_024 * 1_024,
    memtableBytes: 4_096 * (1 + random.below(4)),
    blockBytes: 512 * (1 + random.below(4)),
    tableBytes: 4_096 * (1 + random.below(4)),
    filterBitsPerKey: random.below(11),
    compression: (['none', 'deflate'] as const)[random.below(2)],
    compressBottomRun: true,
    featureLevel: random.chance(0.4) ? FEATURE_LEVEL_MAX : WRITABLE_LEVEL_MIN,
    compactionBytesPerSecondMax: random.chance(0.2) ? 4 * 1_024 * 1_024 : 0,
    proof: stamps === 'ties' ? NEVER_PROVEN : PROVEN_ALONE,
    openFilesMax: random.chance(0.5) ? 1 + random.below(3) : undefined,
    rewriteLivePercentMax: random.chance(0.5) ? 0 : 80,
    // Differs at each opening. It can be below or above the size of most values.
    valueFileBytesMin: random.chance(0.2) ? 0 : Math.floor(4_096 ** random.unit()),
  }
}

export class CellMaker {
  private made = 0
  /** The share of values that expire. With a large share, tables are merged because of it. */
  private readonly expiring: number
  /**
   * Whether the size of values rises with their keys, so that merges read the small values first.
   */
  private readonly rises: boolean

  constructor(
    private readonly random: KeyedRandom,
    private readonly keys: number,
    private readonly stamps: Stamps,
    private readonly wallMs: () => number,
  ) {
    this.expiring = random.chance(0.3) ? 0.6 : 0.15
    this.rises = random.chance(0.3)
  }

  key(): string {
    const index = this.random.below(this.keys)
    // The partition depends mostly on the first characters of the key.
    const key = `${index}-key-${index}`
    return index % 7 === 0 ? `${key}-${'long'.repeat(index % 60)}` : key
  }

  cells(countMax: number): Buffer[] {
    return Array.from({ length: 1 + this.random.below(countMax) }, () => this.cell())
  }

  private cell(): Buffer {
    const { random } = this
    this.made += 1
    const key = this.key()
    const ms = this.stamps === 'rising' ? 1_000 + this.made : 1_000 + random.below(20)
    // Only clients can use the same stamp twice.
    const clientStamp = random.chance(0.5)
    const counter = clientStamp ? random.below(2) : 2 + this.made
    if (random.chance(0.2)) return makeCell({ key, ms, counter, clientStamp, tombstone: true })
    const value = this.rises ? this.valueFor(key) : this.value()
    if (!random.chance(this.expiring)) return makeCell({ key, ms, counter, clientStamp, value })
    // Compaction replaces an expired cell by a tombstone, which wins against equal stamps. So no
    // other cell may have this stamp.
    const expiryMs = Math.max(1, Math.floor(this.wallMs()) + random.below(1_000) - 500)
    return makeCell({ key, ms, counter: 2 + this.made, value, expiryMs })
  }

  private valueFor(key: string): Buffer {
    const partition = partitionOf(keyHash(Buffer.from(key), 0, key.length))
    const bytes = ((partition + this.random.unit()) / PARTITIONS) ** 2 * 4_000
    return Buffer.alloc(Math.floor(bytes), this.random.bytes(5))
  }

  private value(): Buffer {
    const { random } = this
    const draw = random.below(100)
    if (draw < 60) return random.bytes(random.below(40))
    if (draw < 97) return Buffer.alloc(random.below(600), random.bytes(5))
    return Buffer.alloc(random.below(20_001), random.bytes(64))
  }
}

export type Operation =
  | { readonly type: 'write'; readonly cells: readonly Buffer[] }
  | { readonly type: 'read'; readonly keys: readonly string[]; readonly later: boolean }
  | {
      readonly type: 'scan'
      readonly from: number
      readonly to: number
      readonly afterKey: Buffer | undefined
      readonly limit: number
    }
  | { readonly type: 'range'; readonly range: ShortRange }
  | { readonly type: 'flush' | 'compact'; readonly waits: boolean }
  | { readonly type: 'digest' | 'snapshot' | 'verify' | 'reopen' }
  | { readonly type: 'sleep'; readonly ms: number }
  | { readonly type: 'drop'; readonly partitions: readonly number[] }

export function randomOperation(random: KeyedRandom, maker: CellMaker): Operation {
  const draw = random.below(1_100)
  if (draw >= 1_000) return randomRange(random, maker)
  if (draw < 500) return { type: 'write', cells: maker.cells(12) }
  if (draw < 750) {
    const keys = Array.from({ length: 1 + random.below(4) }, () => maker.key())
    return { type: 'read', keys, later: random.chance(0.5) }
  }
  if (draw < 870) return randomScan(random, maker)
  if (draw < 885) return { type: 'sleep', ms: random.below(100) }
  if (draw < 900) {
    const count = 1 + random.below(random.chance(0.2) ? PARTITIONS : 4)
    return {
      type: 'drop',
      partitions: Array.from({ length: count }, () => random.below(PARTITIONS)),
    }
  }
  if (draw < 910) return { type: 'digest' }
  if (draw < 945) return { type: 'flush', waits: random.chance(0.5) }
  if (draw < 965) return { type: 'compact', waits: random.chance(0.5) }
  if (draw < 975) return { type: 'snapshot' }
  if (draw < 985) return { type: 'verify' }
  return { type: 'reopen' }
}

function randomRange(random: KeyedRandom, maker: CellMaker): Operation {
  const bound = () => (random.chance(0.4) ? Buffer.from(maker.key()) : undefined)
  const range = {
    partition: random.below(PARTITIONS),
    lower: bound(),
    upper: bound(),
    reverse: random.chance(0.5),
    cellsMax: 1 + random.below(8),
    bytesMax: random.below(8_000),
    withTombstones: true,
  }
  return { type: 'range', range }
}

function randomScan(random: KeyedRandom, maker: CellMaker): Operation {
  const from = random.below(PARTITIONS)
  return {
    type: 'scan',
    from,
    to: from + random.below(PARTITIONS - from + 2),
    afterKey: random.chance(0.5) ? Buffer.from(maker.key()) : undefined,
    limit: random.chance(0.3) ? 1 + random.below(10) : Number.POSITIVE_INFINITY,
  }
}

/**
 * Describes cells as a reader sees them at `nowMs`. Tombstones and expired cells look the same. If
 * tombstones are never removed ('ties'), they are compared with their stamps, otherwise left out.
 */
export class Viewer {
  private readonly nowMs: number

  constructor(
    private readonly stamps: Stamps,
    wallMs: () => number,
  ) {
    this.nowMs = wallMs()
  }

  /** @returns undefined for a cell that the store may have removed. */
  view(cell: Buffer | undefined): string | undefined {
    if (cell === undefined) return undefined
    const key = cellKey(cell, 0).toString('latin1')
    const stamp = formatStamp(cell, CELL_STAMP_AT)
    const isNothing = isTombstone(cell, 0) || isExpired(cell, 0, this.nowMs)
    if (!isNothing) return `${key} ${stamp} ${cell.length} bytes ${crc32(cell)}`
    return this.stamps === 'ties' ? `${key} ${stamp} gone` : undefined
  }

  views(cells: readonly (Buffer | undefined)[]): string[] {
    return cells.map((cell) => this.view(cell)).filter((view) => view !== undefined)
  }
}

type Answer = readonly (Buffer | undefined)[]

/** Writes cells in one batch. @returns undefined if the store refuses them. */
export function writeGroup(
  client: TestClient,
  cells: readonly Buffer[],
): Promise<Buffer | undefined>[] | undefined {
  const bytes = cells.reduce((sum, { length }) => sum + length, 0)
  let written: Promise<Buffer | undefined>[] | undefined
  client.store.group(bytes, () => {
    written = cells.map((cell) => client.write(cell))
  })
  return written
}

/**
 * Runs an operation on the store. @returns the cells that it read, or that were newer than its
 * writes.
 */
export async function askStore(client: TestClient, operation: Operation): Promise<Answer> {
  switch (operation.type) {
    case 'write':
      return Promise.all(writeGroup(client, operation.cells) ?? [])
    case 'read': {
      const { keys, later } = operation
      if (later) return Promise.all(keys.map((key) => client.readLater(key)))
      return keys.map((key) => client.read(key))
    }
    case 'scan': {
      const { from, to, afterKey, limit } = operation
      const cells: Buffer[] = []
      await client.store.scan(from, to, afterKey, (cell, at) => {
        cells.push(copyCell(cell, at))
        return cells.length < limit
      })
      return cells
    }
    case 'range':
      return readAllPages(client.store, operation.range)
    default:
      return []
  }
}

/** Returns the answer that the store should give. */
export function askModel(model: Model, operation: Operation): Answer {
  switch (operation.type) {
    case 'write':
      return operation.cells.map((cell) => model.write(cell))
    case 'read':
      return operation.keys.map((key) => model.read(key))
    case 'scan': {
      const { from, to, afterKey } = operation
      const cells: Buffer[] = []
      for (let partition = from; partition <= to; partition += 1) {
        cells.push(...model.scan(partition, partition === from ? afterKey : undefined))
      }
      return cells
    }
    case 'range':
      return cellsIn(model.scan(operation.range.partition), operation.range)
    default:
      return []
  }
}

export function expectAnswer(
  operation: Operation,
  actual: Answer,
  expected: Answer,
  viewer: Viewer,
): void {
  if (operation.type !== 'scan' && operation.type !== 'range') {
    expect(actual.map((cell) => viewer.view(cell))).toEqual(
      expected.map((cell) => viewer.view(cell)),
    )
    return
  }
  const seen = viewer.views(actual)
  // A scan with a limit may return fewer visible cells, because it also counts invisible ones.
  const stopped = operation.type === 'scan' && actual.length === operation.limit
  const all = viewer.views(expected)
  expect(seen).toEqual(stopped ? all.slice(0, seen.length) : all)
}

/** All cells of the store in order. */
export function cellsOf(model: Model): Buffer[] {
  const placed = [...model.cells.values()].map((cell) => {
    const key = cellKey(cell, 0)
    return { partition: partitionOf(keyHash(key, 0, key.length)), key, cell }
  })
  placed.sort((a, b) => a.partition - b.partition || a.key.compare(b.key))
  return placed.map(({ cell }) => cell)
}
