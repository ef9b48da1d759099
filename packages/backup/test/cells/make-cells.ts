import { tmpdir } from 'node:os'
import { NodeDisk, NodeRandom } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  expireCell,
  type KeyLock,
  type KeyOwner,
  makeSerialCell,
  NEVER,
  unpackCells,
  ValueKind,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import { type CellPage, Scratch } from '../../src'

export const BITS = 10

export function stampAt(ms: number): Buffer {
  const stamp = Buffer.alloc(16)
  writeStamp(stamp, 0, ms, 0, Buffer.alloc(8))
  return stamp
}

export interface CellTerms {
  readonly ms?: number
  readonly expiryMs?: number
  readonly kind?: number
}

/** @param key As latin1. @param value Undefined for a tombstone. */
export function plainCell(
  key: string | Buffer,
  value: string | Buffer | undefined,
  { ms = 1, expiryMs, kind = ValueKind.text }: CellTerms = {},
): Buffer {
  const [keyBytes, bytes] = [bytesOf(key), Buffer.from(value ?? '')]
  const cell = Buffer.alloc(cellBytes(keyBytes.length, bytes.length))
  writeCell(cell, 0, keyBytes, bytes, value === undefined ? CellFlag.tombstone : 0, kind)
  stampAt(ms).copy(cell, CELL_STAMP_AT)
  if (expiryMs !== undefined) expireCell(cell, 0, expiryMs)
  return cell
}

export function serialCell(
  key: string | Buffer,
  value: string | Buffer | undefined,
  terms: CellTerms & { lock?: KeyLock; fence?: string; owner?: KeyOwner } = {},
): Buffer {
  const { ms = 1, expiryMs = 0, kind = ValueKind.text, fence = NEVER, ...more } = terms
  return makeSerialCell({
    ...{ key: bytesOf(key), value: value === undefined ? undefined : Buffer.from(value) },
    ...{ kind, expiryMs, stamp: stampAt(ms) },
    record: { changed: stampAt(1).toString('hex'), since: NEVER, fence, ...more, done: [] },
  })
}

export async function cellsIn(pages: AsyncIterable<CellPage>): Promise<Buffer[]> {
  const cells: Buffer[] = []
  for await (const page of pages) cells.push(...unpackCells(page.cells))
  return cells
}

/** Runs a test with real temporary files. */
export async function withScratch<Result>(
  run: (scratch: Scratch) => Promise<Result>,
  directory = tmpdir(),
): Promise<Result> {
  const scratch = new Scratch({ disk: new NodeDisk(), random: new NodeRandom() }, directory)
  try {
    return await run(scratch)
  } finally {
    await scratch.close()
  }
}

function bytesOf(key: string | Buffer): Buffer {
  return typeof key === 'string' ? Buffer.from(key, 'latin1') : key
}
