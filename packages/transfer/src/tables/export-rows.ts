import { type CqlResult, quoteName } from '@cassiopeia/cql'
import { nextTurn } from '@cassiopeia/env'
import { mayPassForRead, memoryOf, retryPolicyOf } from '../cassandra/table-side'
import type { ExportCheckpoint, ExportTarget } from '../export/export-file'
import { type TableTransfer, tokenOfRow } from './find-table'
import { csvHeader, csvLine, jsonLine } from './write-rows'

/** The size of rows is unknown at first. Pages then grow until their values take this memory. */
const PAGE_ROWS_FIRST = 32
const PAGE_MEMORY_BYTES = 2 * 1024 * 1024

/**
 * Writes a table's rows in the order of their tokens, while the next page is being read. A
 * checkpoint has the paging state, from which any node can continue.
 *
 * @param separator Undefined for JSON Lines.
 */
export async function exportRows(
  { ports, session, level, table, signal, onProgress }: TableTransfer,
  { target, checkpoint }: { target: ExportTarget; checkpoint?: ExportCheckpoint | undefined },
  separator: string | undefined,
): Promise<{ rows: number; bytes: number; isComplete: boolean }> {
  const select = `SELECT ${table.columns.map(({ name }) => quoteName(name))} FROM ${table.name}`
  let pageSize = PAGE_ROWS_FIRST
  const mayRepeat = (error: unknown): boolean => {
    pageSize = Math.ceil(pageSize / 2)
    return mayPassForRead(error)
  }
  const read = (pagingState: Buffer | undefined): Promise<CqlResult> =>
    retryPolicyOf(ports, signal, mayRepeat).run(() =>
      session.execute(select, [], { level, pageSize, pagingState }),
    )
  let { keys = 0, bytes = 0 } = checkpoint ?? {}
  let next = read(checkpoint && Buffer.from(checkpoint.afterKey!, 'base64'))
  const kinds = new Map(table.columns.map(({ name, kind }) => [name, kind]))
  try {
    for (;;) {
      const { columns: typed, rows, pagingState } = await next
      const columns = typed.map((each) => ({ ...each, kind: kinds.get(each.name)! }))
      const fitting = (rows.length * PAGE_MEMORY_BYTES) / memoryOf(rows)
      if (rows.length > 0) pageSize = Math.ceil(Math.min(pageSize * 2, fitting))
      if (pagingState !== undefined) next = read(pagingState)
      // A failure is thrown when the page is awaited.
      next.catch(() => {})
      // Let the request leave before this page is formatted.
      await nextTurn(ports.timers)
      let text = bytes === 0 && separator ? csvHeader(columns, separator) : ''
      for (const row of rows) {
        text += separator ? csvLine(columns, row, separator) : jsonLine(columns, row)
      }
      const block = Buffer.from(text)
      keys += rows.length
      bytes += block.length
      if (pagingState === undefined) {
        await target.finish(block)
        return { rows: keys, bytes, isComplete: true }
      }
      await target.write(block, { keys, bytes, crc: 0, afterKey: pagingState.toString('base64') })
      const last = rows.at(-1)
      const share = last && Number(tokenOfRow(table, last)) / 2 ** 64 + 0.5
      onProgress(() => ({ keys, bytes, share }))
      signal.throwIfAborted()
    }
  } catch (error) {
    await target.suspend().catch(() => {})
    if (signal.aborted) return { rows: keys, bytes, isComplete: false }
    throw error
  }
}
