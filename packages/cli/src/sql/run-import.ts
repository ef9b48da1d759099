import { stat } from 'node:fs/promises'
import { processClock } from '@cassiopeia/env'
import { CassioError, errorToWire, invalid } from '@cassiopeia/protocol'
import {
  CheckpointFile,
  InputWarnings,
  loadSqlImport,
  openInput,
  ProgressMeter,
  type SqlImportTotals,
} from '@cassiopeia/transfer'
import { renderFileProgress, renderRows, renderTransfer } from '../output/transfer'
import { formatDuration } from '../output/units'
import { renderMessage } from '../output/value'
import { interrupted } from '../verbs/transfer/progress'
import { columnsOf, layoutOf, separatorOf } from '../verbs/transfer/table-flags'
import type { VerbCall } from '../verbs/verb'
import { tableLines } from './render-rows'

/** Runs `cassio sql --import FILE`. `timeoutMs` limits each write, not the whole import. */
export async function runSqlImport(call: VerbCall, file: string, timeoutMs: number): Promise<void> {
  const { input, request } = call
  const readOptions = {
    into: input.text('into'),
    columns: columnsOf(input.text('columns')),
    separator: separatorOf(input.text('separator')),
    encoding: input.text('encoding'),
    trim: input.flag('trim'),
  }
  const layout = layoutOf(input)
  const opened = await openInput(file, call.standardInput)
  const path = opened.totalBytes === undefined ? undefined : file
  const resumes = input.flag('resume')
  if (resumes && path === undefined) {
    throw invalid('--resume needs a FILE', 'Leave it out: rows that the tables have are skipped.')
  }
  const client = await call.connect()
  const state =
    path === undefined
      ? undefined
      : await stateOf(path, client.clusterMap(), { ...readOptions, ...layout.flags })
  if (resumes && (await state!.load()) === undefined) {
    call.note('No interrupted import of this file was found, so it starts from the beginning.')
  }
  const startMs = processClock.nowMs()
  const meters = new Map<string, ProgressMeter>()
  try {
    const totals = await loadSqlImport().importSql(client.sql, opened, {
      ...readOptions,
      layout,
      path,
      warnings: new InputWarnings(),
      replaces: input.flag('replace'),
      isPlan: isDry(call),
      state,
      resumes,
      timeoutMs,
      signal: request.signal,
      clock: processClock,
      onProgress: (step, progress) => {
        if (!meters.has(step)) meters.set(step, meterOf(call, step))
        meters.get(step)!.update(progress)
      },
    })
    await printTotals(call, totals, Math.round(processClock.nowMs() - startMs))
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    const canResume = error.applied === 'unknown' && state?.canResume === true
    if (request.signal.aborted) {
      throw interrupted(call, canResume ? error.message.split('; ').at(-1) : undefined)
    }
    if (!canResume) throw error
    const advice = `${error.advice} Then continue with --resume.`
    throw new CassioError(error.code, error.message, { ...errorToWire(error), advice })
  }
}

function isDry({ input }: VerbCall): boolean {
  return input.flag('plan') || input.flag('dry-run')
}

/** Returns the checkpoint for `--resume`, valid only for the same file, cluster and options. */
async function stateOf(
  path: string,
  { clusterId }: { readonly clusterId: string },
  readOptions: object,
): Promise<CheckpointFile> {
  const { size, mtimeMs } = await stat(path)
  const terms = JSON.stringify(['sql', clusterId, size, mtimeMs, readOptions])
  return CheckpointFile.of(path, terms, processClock.nowMs)
}

function meterOf({ isWatched, showProgress }: VerbCall, step: 'read' | 'write'): ProgressMeter {
  return new ProgressMeter(processClock.nowMs, (...progress) => {
    if (!isWatched) return
    if (step === 'read') showProgress(`reading  ${renderFileProgress(...progress)}`)
    else showProgress(renderTransfer(...progress, renderRows))
  })
}

async function printTotals(
  call: VerbCall,
  { tables, imported, present, schema, remarks: own }: SqlImportTotals,
  elapsedMs: number,
): Promise<void> {
  const isPlan = isDry(call)
  const rows = tables.map(({ name, rows, isNew }) => {
    return [name, rows, !isNew ? 'exists' : isPlan ? 'would be created' : 'created']
  })
  const all = tables.reduce((sum, table) => sum + table.rows, 0)
  const done = `imported ${renderRows(imported)} in ${formatDuration(elapsedMs)}`
  const lines = [
    ...tableLines({ columns: ['name', 'rows', 'table'], rows }, call.style),
    isPlan
      ? `would import ${renderRows(all)}`
      : done + (present > 0 ? `; already there: ${renderRows(present)}` : ''),
  ]
  const remarks = [...own, ...(schema?.notices ?? [])]
  await call.print(lines.join('\n'), { tables, imported, present, elapsedMs, remarks })
  for (const remark of remarks) call.note(renderMessage(remark))
}
