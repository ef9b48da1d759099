import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, cellKey, cellSize, compareKeyOf } from '@cassiopeia/protocol'
import { partitionOfCell } from '../cells/cell-pages'
import type { CellPage } from '../cells/cell-source'

/** Where `readContents` resumes: which of its two passes, and the last key read in it. */
export interface Position {
  readonly pass: 1 | 2
  readonly key: Buffer
}

export function formatPosition({ pass, key }: Position): string {
  return `${pass}:${key.toString('base64')}`
}

/** @throws CassioError CASSIO_INVALID. */
export function parsePosition(text: string): Position {
  const [, pass, key] = /^([12]):([\w+/]+=*)$/.exec(text) ?? []
  if (key !== undefined) return { pass: pass === '1' ? 1 : 2, key: Buffer.from(key, 'base64') }
  throw new CassioError('CASSIO_INVALID', 'the position from which to resume is damaged')
}

export function lastKeyOf({ cells }: CellPage): Buffer {
  let last = 0
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) last = at
  return cellKey(cells, last)
}

/** Returns the offset of the page's first cell after `key`; the page's length if there is none. */
export function offsetAfter(page: CellPage, key: Buffer | undefined, bits: number): number {
  if (key === undefined) return 0
  const { cells } = page
  const partition = partitionOfKey(key, bits)
  if (page.lastPartition < partition) return cells.length
  let at = 0
  for (; at < cells.length; at += cellSize(cells, at)) {
    if ((partitionOfCell(cells, at, bits) - partition || compareKeyOf(cells, at, key)) > 0) break
  }
  return at
}
