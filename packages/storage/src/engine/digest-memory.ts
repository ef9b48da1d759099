import { CELL_STAMP_AT, cellKey, cellSize, stampMs } from '@cassiopeia/protocol'
import {
  type DigestPage,
  type DigestPageRequest,
  floorMsOf,
  lowestFloorMsOf,
} from '../digest/digest-page'
import { PageBuilder } from '../digest/page-builder'
import type { PackedCells } from '../merge/packed-cells'
import { Visit } from '../store'
import { isSeparable, REFERENCE_BYTES, valueBytesOf, writeReference } from '../values/reference'
import type { ScanRange } from './scan/scan-span'

/** A digest page ends when its copy of memtable cells reaches this size: some 30,000 cells. */
const MEMORY_BYTES_MAX = 2 * 1024 * 1024
const FIRST_BYTES = 4 * 1024
/** Stands in for a reference into a value file. A digest never follows references. */
const NOWHERE = Object.freeze({ file: 0, at: 0, bytes: 0, crc: 0 })

type OnCell = (cell: Buffer, at: number, partition: number) => Visit

/** See `Scanner.scanMemory`. */
export type ScanMemory = (
  range: ScanRange,
  floorsMs: readonly number[],
  visit: OnCell,
) => Promise<void>

export interface GatheredMemory {
  /** The original request, without the partitions that the copy in `memory` did not reach. */
  readonly request: DigestPageRequest
  readonly memory: PackedCells
  /** The last key that was copied, if the copy stopped at its size limit. */
  readonly lastKey: Uint8Array | undefined
}

/**
 * Copies the memtable cells that a digest page covers, to send them to the digest thread. A digest
 * hashes a cell's value only if the client chose the cell's stamp. In all other cells, a small
 * placeholder reference can replace the value.
 */
export async function gatherMemory(
  asked: DigestPageRequest,
  scanMemory: ScanMemory,
): Promise<GatheredMemory> {
  const partitions: number[] = []
  let bytes = Buffer.alloc(FIRST_BYTES)
  let used = 0
  let lastKey: Uint8Array | undefined
  await scanCovered(asked, scanMemory, (cell, at, partition) => {
    const isReplaced = isSeparable(cell, at, REFERENCE_BYTES)
    const size = isReplaced ? referenceSize(cell, at) : cellSize(cell, at)
    if (used + size > bytes.length) bytes = Buffer.concat([bytes], 2 * bytes.length + size)
    if (isReplaced) writeReference(bytes.subarray(used), cell, at, NOWHERE)
    else cell.copy(bytes, used, at, at + size)
    used += size
    partitions.push(partition)
    if (used < MEMORY_BYTES_MAX && partitions.length < asked.cellsMax) return Visit.next
    lastKey = new Uint8Array(cellKey(cell, at))
    return Visit.stop
  })
  const memory = { bytes: bytes.subarray(0, used), partitions: Uint32Array.from(partitions) }
  if (lastKey === undefined) return { request: asked, memory, lastKey }
  const reached = asked.partitions.slice(0, asked.partitions.indexOf(partitions.at(-1)!) + 1)
  return { request: { ...asked, partitions: reached }, memory, lastKey }
}

/**
 * Computes a page for which no table has cells. Hashing a cell here costs about as much as copying
 * it for the digest thread, which would also have to be started.
 */
export async function pageOfMemory(
  request: DigestPageRequest,
  scanMemory: ScanMemory,
): Promise<DigestPage> {
  const { partitions } = request
  const builder = new PageBuilder(request)
  let index = 0
  let bytes = 0
  let until: Uint8Array | undefined
  const reach = (partition: number) => {
    for (; partitions[index]! < partition; index += 1) {
      builder.end(false)
      builder.begin()
    }
  }
  builder.begin()
  await scanCovered(request, scanMemory, (cell, at, partition) => {
    reach(partition)
    builder.add(cell, at)
    bytes += isSeparable(cell, at, REFERENCE_BYTES) ? referenceSize(cell, at) : cellSize(cell, at)
    if (!builder.isFull && bytes < MEMORY_BYTES_MAX) return Visit.next
    until = new Uint8Array(cellKey(cell, at))
    return Visit.stop
  })
  if (until === undefined) reach(partitions.at(-1)!)
  builder.end(false)
  return builder.take(until)
}

/** Visits the memtable cells that a page may cover. */
function scanCovered(request: DigestPageRequest, scan: ScanMemory, visit: OnCell): Promise<void> {
  const { partitions } = request
  const afterKey = request.afterKey && Buffer.from(request.afterKey)
  const floorsMs = partitions.map((_, i) => floorMsOf(request, i))
  const lowestMs = lowestFloorMsOf(request)
  return scan({ partitions, afterKey }, floorsMs, (cell, at, partition) =>
    stampMs(cell, at + CELL_STAMP_AT) > lowestMs ? visit(cell, at, partition) : Visit.next,
  )
}

function referenceSize(cell: Buffer, at: number): number {
  return cellSize(cell, at) - valueBytesOf(cell, at) + REFERENCE_BYTES
}
