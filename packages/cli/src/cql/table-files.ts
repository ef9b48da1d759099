/** `cassio export --table` and `cassio import FILE --table`. */
import { resolve } from 'node:path'
import { nodePorts, processClock } from '@cassiopeia/env'
import { DEFAULT_KEYSPACE, invalid } from '@cassiopeia/protocol'
import {
  BadLines,
  CheckpointFile,
  ExportFile,
  InputWarnings,
  inspectOutput,
  loadTables,
  PartialImportError,
  type ProgressMeter,
  type TableTransfer,
} from '@cassiopeia/transfer'
import { renderRows } from '../output/transfer'
import { formatBytes, formatDuration } from '../output/units'
import { streamTarget } from '../verbs/transfer/copy-keys'
import { refuseWorkbook, SHEET_ROWS_MAX } from '../verbs/transfer/export-table'
import { explainPartial, interrupted, rowMeterOf } from '../verbs/transfer/progress'
import { columnsOf, layoutOf, separatorOf } from '../verbs/transfer/table-flags'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { explained, levelNamed, openSession } from './open-session'

const OPTIONS =
  'table format separator resume columns trim encoding decimal dates ttl dry-run ' +
  'header rename omit null'
const STARTS_AGAIN = 'No interrupted run with this file was found, so it starts from the beginning.'

export function runTableExport(call: VerbCall, path: string): Promise<VerbOutcome> {
  const { input, note } = call
  refuseWorkbook(path)
  const ending = /\.([ct]sv)(?:\.gz|\.zst)?$/i.exec(path)?.[1]?.toLowerCase()
  const isCsv = (input.choice('format', ['export', 'csv', 'json']) ?? (ending && 'csv')) === 'csv'
  if (!isCsv && input.flag('separator')) throw invalid('--separator needs --format csv')
  const usual = ending === 'tsv' ? '\t' : ','
  const separator = isCsv ? (separatorOf(input.text('separator')) ?? usual) : undefined
  return withTable(call, async (transfer, meter, place) => {
    const found = path === '-' ? undefined : await inspectOutput(path)
    const isFile = found !== undefined && !found.isStream
    const terms = JSON.stringify([place, separator])
    const opened = isFile
      ? await ExportFile.open(found.path, terms, input.flag('resume'), processClock.nowMs)
      : { target: await streamTarget(path, call), checkpoint: undefined }
    if (input.flag('resume') && opened.checkpoint === undefined) note(STARTS_AGAIN)
    const { rows, bytes, isComplete } = await loadTables().exportRows(transfer, opened, separator)
    if (!isComplete) {
      throw interrupted(call, isFile ? `${renderRows(rows)} were exported` : undefined)
    }
    const [elapsedMs, file] = [Math.round(meter.elapsedMs), path === '-' ? null : path]
    const text = `exported ${totalsText(rows, bytes, elapsedMs)}`
    const json = { exported: rows, bytes, skipped: opened.checkpoint?.keys ?? 0, elapsedMs, file }
    if (file !== null) await call.print(text, json)
    else if (call.isWatched || input.flag('json')) note(text, json)
    if (isCsv && rows >= SHEET_ROWS_MAX) {
      note(`Spreadsheets show only the first ${renderRows(SHEET_ROWS_MAX)}.`)
    }
  })
}

export function runTableImport(call: VerbCall, path: string): Promise<VerbOutcome> {
  const { input, note } = call
  const [isDry, ttlMs] = [input.flag('dry-run'), input.durationMs('ttl')]
  const ttlSeconds = ttlMs && Math.ceil(ttlMs / 1000)
  const warnings = new InputWarnings()
  const reading = {
    format: input.choice('format', ['export', 'csv', 'json', 'cqlsh', 'dsbulk'] as const),
    decimal: input.choice('decimal', ['point', 'comma'] as const),
    dates: input.choice('dates', ['dmy', 'mdy'] as const),
    separator: separatorOf(input.text('separator')),
    columns: columnsOf(input.text('columns')),
    encoding: input.text('encoding'),
    trim: input.flag('trim'),
    layout: layoutOf(input),
  }
  return withTable(call, async (transfer, meter, place) => {
    const { openRows, importRows } = loadTables()
    const { columns } = transfer.table
    const source = await openRows(path, call.standardInput, columns, { ...reading, warnings })
    const terms = JSON.stringify([place, reading.columns, ttlSeconds])
    const state =
      isDry || source.share() === undefined
        ? undefined
        : await CheckpointFile.of(resolve(path), terms, processClock.nowMs)
    const skip = input.flag('resume') ? await state?.load() : undefined
    if (skip === undefined) await state?.remove()
    if (skip === undefined && input.flag('resume')) note(STARTS_AGAIN)
    const badLines = isDry ? new BadLines() : undefined
    const importing = importRows(transfer, source, { isDry, ttlSeconds, state, skip, badLines })
    const totals = await (badLines?.report(importing) ?? importing).catch((error: unknown) => {
      if (!(error instanceof PartialImportError)) throw error
      for (const remark of warnings.remarks()) note(remark)
      throw explainPartial(explained(error.cause), `at least ${renderRows(error.imported)}`, state)
    })
    const { rows, bytes, skipped, repeated } = totals
    if (!totals.isComplete) {
      const done = `${renderRows(rows + skipped)} were imported`
      throw interrupted(call, state?.canResume ? done : undefined)
    }
    if (repeated > 0) {
      warnings.add(
        `${renderRows(repeated)} had the primary key of an earlier row and replaced it, ` +
          `the first in ${totals.firstRepeated}.`,
      )
    }
    const [what, elapsedMs] = [isDry ? 'read' : 'imported', Math.round(meter.elapsedMs)]
    const before = skipped === 0 ? '' : `; already imported: ${renderRows(skipped)}`
    const remarks = warnings.remarks()
    const json = { [what]: rows, bytes, skipped, repeated, elapsedMs, remarks }
    await call.print(`${what} ${totalsText(rows, bytes, elapsedMs)}${before}`, json)
    for (const remark of remarks) note(remark)
  })
}

function totalsText(rows: number, bytes: number, elapsedMs: number): string {
  return `${renderRows(rows)} (${formatBytes(bytes)}) in ${formatDuration(elapsedMs)}`
}

/** @param use Its `place` identifies the cluster, the table and its columns in a checkpoint. */
async function withTable(
  call: VerbCall,
  use: (transfer: TableTransfer, meter: ProgressMeter, place: unknown) => Promise<void>,
): Promise<VerbOutcome> {
  const { input, request, keyspace = DEFAULT_KEYSPACE } = call
  const known = OPTIONS.split(' ')
  const surplus = input.verb.options.find(({ name }) => input.flag(name) && !known.includes(name))
  if (surplus !== undefined) throw invalid(`--${surplus.name} is not for the file of a CQL table`)
  const level = levelNamed(request.consistency ?? 'LOCAL_QUORUM')
  const ports = nodePorts()
  const session = await openSession(call, ports)
  try {
    const table = await loadTables().findTable(session, input.text('table')!, keyspace)
    await session.discover()
    const meter = rowMeterOf(call)
    const onProgress = meter.update.bind(meter)
    const place = [call.client.clusterMap().clusterId, table.id, table.columns]
    await use({ ports, session, level, table, signal: request.signal, onProgress }, meter, place)
    return 'found'
  } catch (error) {
    throw explained(error)
  } finally {
    session.close()
  }
}
