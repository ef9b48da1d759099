import type { SimFileSystem } from '@cassiopeia/env'
import { unpack } from '@cassiopeia/protocol'
import {
  BATCH_HEADER_BYTES,
  decodeBatchHeader,
  decodeSegmentHeader,
  isBatchIntact,
  SEGMENT_HEADER_BYTES,
} from '../../packages/storage/src/commit-log/format'
import { type Copy, DAMAGES, damageFile } from './damage/damages'
import type { RotPlace } from './faults'

/** Where `SimulatedCluster` lets a node keep its data. */
const DATA_DIRECTORY = '/data'
const DIRECTORIES: Readonly<Record<Exclude<RotPlace, 'any' | 'directory'>, string>> = Object.freeze(
  {
    tables: `${DATA_DIRECTORY}/tables/`,
    log: `${DATA_DIRECTORY}/commit-log/`,
    hints: `${DATA_DIRECTORY}/hints/`,
  },
)

/** Part of a file in which a flipped bit must be found out. */
interface Range {
  readonly path: string
  readonly from: number
  readonly to: number
}

/**
 * Flips bits of files that lie still. Two draws, each from 0 to below 1, choose one bit: the first the
 * file, the second the place in it.
 *
 * @returns what was damaged, in words; empty when there was nothing to damage.
 */
export function rot(
  disk: SimFileSystem,
  where: keyof typeof DIRECTORIES,
  draws: readonly number[],
): string[] {
  const paths = disk.paths().filter((path) => path.startsWith(DIRECTORIES[where]))
  const ranges = where === 'log' ? durableRanges(disk, paths) : wholeFiles(disk, paths)
  const done: string[] = []
  for (let index = 0; index + 1 < draws.length && ranges.length > 0; index += 2) {
    const { path, from, to } = ranges[Math.floor(draws[index]! * ranges.length)]!
    const bit = from * 8 + Math.floor(draws[index + 1]! * (to - from) * 8)
    disk.flipBit(path, bit)
    done.push(`${path} bit ${bit}`)
  }
  return done
}

/**
 * Like `rot`, for all kinds of damage and all files but two: without its identity a node does not
 * start, and the watermarks in `mark.recent` are the evidence against the other files.
 */
export function damageAny(disk: SimFileSystem, older: Copy, draws: readonly number[]): string[] {
  const paths = disk.paths().filter((path) => !/(identity|mark\.recent)$/.test(path))
  const done: string[] = []
  for (let index = 0; index + 1 < draws.length; index += 2) {
    const [path] = paths.splice(Math.floor(draws[index]! * paths.length), 1)
    const draw = draws[index + 1]! * DAMAGES.length
    const damage = DAMAGES[Math.floor(draw)]!
    damageFile(disk, path!, damage, older, draw % 1)
    done.push(`${path} ${damage}`)
  }
  return done
}

const RECORD_HEADER_BYTES = 16

/**
 * Whether all peers have stored a higher mark of a node than this copy of its directory has. A
 * younger copy cannot be told from the present directory (docs/concepts/guarantees.md).
 */
export function isOutdated(
  copy: Copy,
  peers: readonly SimFileSystem[],
  mayLosePower: boolean,
): boolean {
  const read = (bytes: Buffer | undefined) =>
    (bytes === undefined ? {} : unpack(bytes.subarray(RECORD_HEADER_BYTES))) as {
      nodeId?: string
      mark?: number
      peers?: [string, number[]][]
    }
  const { nodeId } = read(copy.get(`${DATA_DIRECTORY}/identity`))
  const { mark = 0 } = read(copy.get(`${DATA_DIRECTORY}/mark`))
  const path = `${DATA_DIRECTORY}/${mayLosePower ? 'mark' : 'mark.recent'}`
  return peers.every(
    (disk) =>
      disk.paths().includes(path) &&
      read(disk.peek(path)).peers?.some(([id, [, known]]) => id === nodeId && known! > mark),
  )
}

function wholeFiles(disk: SimFileSystem, paths: readonly string[]): Range[] {
  return paths
    .map((path) => ({ path, from: 0, to: disk.peek(path).length }))
    .filter(({ to }) => to > 0)
}

/**
 * Damage to the last batch before a crash can look like a torn write (docs/concepts/guarantees.md).
 * So this returns only the bytes that a later batch or segment calls durable.
 */
function durableRanges(disk: SimFileSystem, paths: readonly string[]): Range[] {
  const ranges: Range[] = []
  let durableByNext = 0
  let next = Number.NaN
  for (const path of [...paths].reverse()) {
    const bytes = disk.peek(path)
    const reading = bytes.length < SEGMENT_HEADER_BYTES ? undefined : decodeSegmentHeader(bytes)
    if (reading === undefined || reading.fault !== undefined) {
      durableByNext = 0
      continue
    }
    const { number, previousBytes } = reading.header
    // Segments that stay for their values need not follow one another.
    const known = number === next - 1 ? durableByNext : 0
    const durable = Math.max(known, durableWithin(bytes, reading.seed))
    durableByNext = previousBytes
    next = number
    if (durable > SEGMENT_HEADER_BYTES)
      ranges.push({ path, from: SEGMENT_HEADER_BYTES, to: durable })
  }
  return ranges.reverse()
}

/** How far the segment was synced, by what its own batches say. */
function durableWithin(bytes: Buffer, seed: number): number {
  let durable = 0
  let at = SEGMENT_HEADER_BYTES
  while (at + BATCH_HEADER_BYTES <= bytes.length) {
    const batch = decodeBatchHeader(bytes, at, at)
    if (batch === undefined) break
    const end = at + BATCH_HEADER_BYTES + batch.cellBytes
    if (end > bytes.length || !isBatchIntact(bytes, at, batch, seed)) break
    durable = Math.max(durable, batch.durableBytes)
    at = end
  }
  return durable
}
