import { CELL_STAMP_AT, cellKey, cellSize, stampMs } from '@cassiopeia/protocol'
import { type DigestPageRequest, lowestFloorMsOf } from '../digest/digest-page'
import type { PackedCells } from '../merge/packed-cells'
import { Visit } from '../store'
import { isSeparable, REFERENCE_BYTES, valueBytesOf, writeReference } from '../values/reference'
import type { ScanRange } from './scan/scan-span'

/** A digest page ends when its copy of memtable cells reaches this size: some 30,000 cells. */
const MEMORY_BYTES_MAX = 2 * 1024 * 1024
const FIRST_BYTES = 4 * 1024
/** Stands in for a reference into a value file. A digest never follows references. */
const NOWHERE = Object.freeze({ file: 0, at: 0, bytes: 0, crc: 0 })

/** See `Scanner.scanMemory`. */
export type ScanMemory = (
  range: ScanRange,
  aboveMs: number,
  visit: (cell: Buffer, at: number, partition: number) => Visit,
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
  const floorMs = lowestFloorMsOf(asked)
  const partitions: number[] = []
  let bytes = Buffer.alloc(FIRST_BYTES)
  let used = 0
  let lastKey: Uint8Array | undefined
  const afterKey = asked.afterKey && Buffer.from(asked.afterKey)
  await scanMemory({ partitions: asked.partitions, afterKey }, floorMs, (cell, at, partition) => {
    if (stampMs(cell, at + CELL_STAMP_AT) <= floorMs) return Visit.next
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

function referenceSize(cell: Buffer, at: number): number {
  return cellSize(cell, at) - valueBytesOf(cell, at) + REFERENCE_BYTES
}
