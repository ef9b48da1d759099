/**
 * Finds the intact cells in the bytes of a table or a log segment, without trusting any index.
 * Blocks and batches contain their own offset and checksum, so they are found after damage. Pure.
 */
import { cellSize } from '@cassiopeia/protocol'
import { BatchReader } from '../batch-reader'
import {
  BATCH_HEADER_BYTES,
  LOG_FRAMING,
  SEGMENT_HEADER_BYTES,
  segmentSeed,
} from '../commit-log/format'
import { BlockReader } from '../table/block'
import {
  BlockKind,
  Codec,
  FOOTER_BYTES,
  FRAME_HEADER_BYTES,
  frameCodec,
  frameFault,
  frameKind,
  framePayloadBytes,
  HEADER_BYTES,
  headerSeed,
  readFooterInfo,
} from '../table/format'
import { OpenedBlock } from '../table/table-file'

export interface FoundCell {
  readonly partition: number
  /** A view of the file's bytes, or of an inflated block. */
  readonly cell: Buffer
}

/** Yields the cells of a table in their order, and the size of each damaged part. */
export function* scrapeTable(bytes: Buffer): Generator<FoundCell | number> {
  if (bytes.length < HEADER_BYTES + FOOTER_BYTES) return yield bytes.length
  const footer = readFooterInfo(bytes.subarray(-FOOTER_BYTES))
  const seed = footer?.seed ?? headerSeed(bytes)
  if (seed !== headerSeed(bytes) || seed !== bytes.readUInt32BE(HEADER_BYTES - 4))
    yield HEADER_BYTES
  const [opened, reader] = [new OpenedBlock(), new BlockReader()]
  const end = footer === undefined ? bytes.length : bytes.length - FOOTER_BYTES
  for (let at = HEADER_BYTES, next = at; at < end; at = next) {
    next = intactFrameEnd(bytes, at, end, seed) ?? -1
    if (next < 0) {
      next = nextFrame(bytes, at, end)
      yield next - at
    } else if (frameKind(bytes, at) !== BlockKind.data) continue
    else if (opened.open(bytes, at, next, seed, at) !== undefined) yield next - at
    else {
      reader.open(opened.bytes, opened.base, opened.length)
      do yield { partition: reader.partition, cell: cellAt(reader.bytes, reader.at) }
      while (reader.next())
    }
  }
}

function intactFrameEnd(bytes: Buffer, at: number, end: number, seed: number): number | undefined {
  if (at + FRAME_HEADER_BYTES > end) return undefined
  // A frame does not say how long it is after compression.
  const next =
    frameCodec(bytes, at) === Codec.none
      ? at + FRAME_HEADER_BYTES + framePayloadBytes(bytes, at)
      : nextFrame(bytes, at + FRAME_HEADER_BYTES, end)
  const kind = frameKind(bytes, at) as BlockKind
  const isIntact = next <= end && frameFault(bytes.subarray(at, next), seed, at, kind) === undefined
  return isIntact ? next : undefined
}

/** The first offset above `after` at which a frame's header has that offset; or else `end`. */
function nextFrame(bytes: Buffer, after: number, end: number): number {
  for (let at = after + 1; at + FRAME_HEADER_BYTES <= end; at += 1) {
    if (bytes[at + 7] === (at & 0xff) && bytes.readUInt32BE(at + 4) === at) return at
  }
  return end
}

/** The cells of a segment's intact batches, and the size of the other parts that are not blank. */
export function scrapeSegment(bytes: Buffer): { cells: Buffer[]; damagedBytes: number } {
  if (bytes.length < SEGMENT_HEADER_BYTES) return { cells: [], damagedBytes: bytes.length }
  // In a damaged header, either the fields or their checksum may still give the seed.
  const seeds = new Set([segmentSeed(bytes), bytes.readUInt32BE(SEGMENT_HEADER_BYTES - 4)])
  const attempts = [...seeds].map((seed) => scrapeBatches(bytes, seed))
  return attempts.reduce((a, b) => (b.cells.length > a.cells.length ? b : a))
}

function scrapeBatches(bytes: Buffer, seed: number): ReturnType<typeof scrapeSegment> {
  const batches = new BatchReader(LOG_FRAMING, seed)
  batches.setWindow(0, bytes)
  const cells: Buffer[] = []
  let [damagedBytes, intactTo] = [0, SEGMENT_HEADER_BYTES]
  for (let at = intactTo; at + BATCH_HEADER_BYTES <= bytes.length; ) {
    const batch = batches.examine(at, bytes.length)
    if (typeof batch !== 'object') {
      at = batches.search(at)
      continue
    }
    damagedBytes += at - intactTo
    intactTo = at + BATCH_HEADER_BYTES + batch.cellBytes
    for (at += BATCH_HEADER_BYTES; at < intactTo; at += cellSize(bytes, at)) {
      cells.push(cellAt(bytes, at))
    }
  }
  const tailBytes = bytes.subarray(intactTo).findLastIndex((byte) => byte !== 0) + 1
  return { cells, damagedBytes: damagedBytes + tailBytes }
}

function cellAt(bytes: Buffer, at: number): Buffer {
  return bytes.subarray(at, at + cellSize(bytes, at))
}
