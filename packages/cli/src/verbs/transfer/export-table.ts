import { mkdtemp, open, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { processClock, REMOVE_FOLDER } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import {
  type EntryInNotation,
  ExportFile,
  type ExportHeader,
  type ExportTarget,
  firstLine,
  inspectOutput,
  openInput,
  readExportLines,
  readHeader,
  removeFile,
  type TableTotals,
  type TransferClient,
  writeTable,
} from '@cassiopeia/transfer'
import { renderKeys } from '../../output/transfer'
import type { VerbCall } from '../verb'
import {
  type CopyTotals,
  copyKeys,
  type ExportCall,
  headerOf,
  openExport,
  streamTarget,
  termsOf,
} from './copy-keys'
import { interrupted, meterOf } from './progress'
import { separatorOf } from './table-flags'

/** The limits of Excel and LibreOffice. */
export const SHEET_ROWS_MAX = 1_048_576
const CELL_LENGTH_MAX = 32_767
/** This much of an export file is read to get its header line. */
const HEADER_BYTES = 128 * 1024

/**
 * `cassio export [FILE] --format csv`. The CSV needs a column for each field that occurs in any
 * value, so the export takes two passes. The first pass exports the keys to FILE.keys, and can be
 * continued with `--resume`. The second pass converts that file to CSV.
 */
export async function exportTable(
  path: string,
  client: TransferClient,
  call: ExportCall,
): Promise<CopyTotals> {
  const { input } = call
  if (input.flag('stamps')) throw invalid('--stamps and --format csv cannot be used together')
  refuseWorkbook(path)
  const separator = separatorOf(input.text('separator')) ?? ','
  const found = path === '-' ? undefined : await inspectOutput(path)
  if (found === undefined || found.isStream) return exportToStream(path, separator, client, call)
  if (found.earlier?.isDirectory()) throw invalid(`${path} is a directory`, 'Name a file.')
  const keysPath = `${found.path}.keys`
  const copied = await copyKeysTo(keysPath, true, client, call)
  const { target } = await ExportFile.open(found.path, '', false, processClock.nowMs)
  const totals = await convert(keysPath, target, separator, call)
  if (!totals.complete) {
    // The conversion cannot be resumed, but FILE.keys is kept for the next run.
    await removeFile(`${found.path}.part`)
    await removeFile(`${found.path}.part.json`)
    throw interrupted(call, 'all keys were copied')
  }
  await removeFile(keysPath)
  return { ...copied, keys: totals.rows, elapsedMs: copied.elapsedMs + totals.elapsedMs }
}

export function refuseWorkbook(path: string): void {
  if (/\.(?:xlsx?|ods)$/i.test(path)) {
    throw invalid(
      `the export cannot write the workbook ${path}`,
      'Name the file .csv: spreadsheets open that, too.',
    )
  }
}

async function exportToStream(
  path: string,
  separator: string,
  client: TransferClient,
  call: ExportCall,
): Promise<CopyTotals> {
  const folder = await mkdtemp(join(tmpdir(), 'cassio-export-'))
  try {
    const keysPath = join(folder, 'keys')
    const copied = await copyKeysTo(keysPath, false, client, call)
    const totals = await convert(keysPath, await streamTarget(path, call), separator, call)
    if (!totals.complete) throw interrupted(call, undefined)
    return { ...copied, keys: totals.rows, elapsedMs: copied.elapsedMs + totals.elapsedMs }
  } finally {
    await rm(folder, REMOVE_FOLDER)
  }
}

/** Exports the keys to `keysPath`, unless an earlier run has already done that. */
async function copyKeysTo(
  keysPath: string,
  canResume: boolean,
  client: TransferClient,
  call: ExportCall,
): Promise<CopyTotals> {
  const header = headerOf(client, call)
  if (call.input.flag('resume') && (await isExport(keysPath, header))) {
    // The count of keys is not needed here: the conversion to CSV counts them.
    return { keys: 0, bytes: (await stat(keysPath)).size, elapsedMs: 0 }
  }
  const { target, checkpoint } = await openExport(keysPath, header, call)
  return copyKeys(client, { target, checkpoint, header, canResume }, call)
}

/** Whether the file is an export that was made with the same options as in `header`. */
async function isExport(path: string, header: ExportHeader): Promise<boolean> {
  const file = await open(path).catch(() => undefined)
  if (file === undefined) return false
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(HEADER_BYTES), 0, HEADER_BYTES, 0)
    const found = readHeader(firstLine(buffer.toString('utf8', 0, bytesRead)))
    return found !== undefined && termsOf(found) === termsOf(header)
  } finally {
    await file.close()
  }
}

async function convert(
  keysPath: string,
  target: ExportTarget,
  separator: string,
  call: VerbCall,
): Promise<TableTotals & { readonly elapsedMs: number }> {
  const meter = meterOf(call)
  try {
    const totals = await writeTable(() => entriesOf(keysPath), target, {
      separator,
      signal: call.request.signal,
      onProgress: (progress) => meter.update(progress),
    })
    if (totals.complete) {
      await target.finish(Buffer.alloc(0))
      noteCaveats(totals, call)
    } else await target.suspend()
    return { ...totals, elapsedMs: meter.elapsedMs }
  } catch (error) {
    await target.suspend().catch(() => {})
    throw error
  }
}

async function* entriesOf(path: string): AsyncGenerator<readonly EntryInNotation[]> {
  const { chunks } = await openInput(path, () => {
    throw new TypeError('an export is a file')
  })
  const reading = { unchecked: false, onHeader: () => {} }
  yield* readExportLines(chunks, reading, (text) => JSON.parse(text) as EntryInNotation)
}

function noteCaveats(totals: TableTotals, { note }: VerbCall): void {
  const { rows, longestCell, apostrophes, omitted } = totals
  const number = (count: number) => count.toLocaleString('en')
  if (omitted > 0) {
    note(
      `Left out: ${renderKeys(omitted)} with a collection above 4 MiB. ` +
        'To export them, omit --format csv.',
    )
  }
  if (apostrophes > 0) {
    note(
      `${number(apostrophes)} texts begin with an added apostrophe, as spreadsheets would take them for formulas. ` +
        'cassio import removes it.',
    )
  }
  // `>=`, because the header takes a row too.
  if (rows >= SHEET_ROWS_MAX) {
    note(`Spreadsheets show only the first ${number(SHEET_ROWS_MAX)} rows of ${number(rows + 1)}.`)
  }
  if (longestCell > CELL_LENGTH_MAX) {
    note(`Some texts are longer than ${number(CELL_LENGTH_MAX)} characters; Excel cuts them off.`)
  }
}
