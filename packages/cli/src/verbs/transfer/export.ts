import { invalid } from '@cassiopeia/protocol'
import {
  type ExportCheckpoint,
  type ExportHeader,
  type ExportTarget,
  inspectOutput,
  type TransferClient,
} from '@cassiopeia/transfer'
import { requireKeys } from '../../access/require-keys'
import { renderKeys } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import type { VerbClient } from '../client'
import { knownKeyspaces } from '../in-keyspace'
import type { VerbCall, VerbOutcome } from '../verb'
import {
  type CopyTotals,
  copyKeys,
  type ExportCall,
  headerOf,
  noteOtherKeyspaces,
  openExport,
  streamTarget,
} from './copy-keys'
import { exportTable } from './export-table'

const EXPORT_FORMATS = Object.freeze(['export', 'csv'] as const)

export async function runExportVerb(call: VerbCall): Promise<VerbOutcome> {
  const { input } = call
  const path = input.operands[0] === undefined ? '-' : String(input.operands[0])
  if (path === '-' && input.flag('resume')) throw invalid('--resume needs a FILE')
  if (input.flag('table')) {
    const loaded = require('../../cql/table-files') as typeof import('../../cql/table-files')
    return loaded.runTableExport(call, path)
  }
  const isTable = input.choice('format', EXPORT_FORMATS) === 'csv'
  if (!isTable && input.flag('separator')) throw invalid('--separator needs --format csv')
  const client = await call.connect()
  const prefix = input.text('prefix') ?? ''
  const permissions = await requireKeys(call, 'read', prefix)
  const totals = isTable
    ? await exportTable(path, client, { ...call, permissions })
    : await exportLines(path, client, { ...call, permissions })
  // Check again: if the user's grant was narrowed during the export, keys are missing.
  if (!permissions.isRoot) await requireKeys(call, 'read', prefix)
  await printTotals(path, totals, call)
  if (!isTable && /\.(?:csv|tsv|xlsx?|ods)(?:\.\w+)?$/i.test(path)) {
    call.note(
      `${path} contains lines of JSON, the format of backups. To write a table, use --format csv.`,
    )
  }
  noteOtherKeyspaces(call, knownKeyspaces(client))
  if (
    call.keyspace === undefined &&
    input.text('prefix') === undefined &&
    permissions.has('read-files') &&
    (await hasFiles(client))
  ) {
    call.note('Stored files are not part of an export; copy them with: cassio files --save FOLDER')
  }
  return 'found'
}

async function exportLines(
  path: string,
  client: TransferClient,
  call: ExportCall,
): Promise<CopyTotals> {
  const header = headerOf(client, call)
  const { target, checkpoint } = await openTarget(path, header, call)
  return copyKeys(client, { target, checkpoint, header, canResume: path !== '-' }, call)
}

async function hasFiles({ files }: VerbClient): Promise<boolean> {
  try {
    for await (const _ of files.list()) return true
  } catch {
    // The result only decides whether a note is shown, so an error must not fail the export.
  }
  return false
}

async function openTarget(
  path: string,
  header: ExportHeader,
  call: VerbCall,
): Promise<{ target: ExportTarget; checkpoint?: ExportCheckpoint | undefined }> {
  const found = path === '-' ? undefined : await inspectOutput(path)
  if (found === undefined || found.isStream) return { target: await streamTarget(path, call) }
  return openExport(found.path, header, call)
}

async function printTotals(
  path: string,
  { keys, bytes, elapsedMs, isSnapshot, notSnapshotBecause }: CopyTotals,
  { input, print, note, isWatched }: VerbCall,
): Promise<void> {
  const file = path === '-' ? undefined : path
  const json = {
    exported: keys,
    bytes,
    elapsedMs: Math.round(elapsedMs),
    file: file ?? null,
    snapshot: isSnapshot ?? null,
    notSnapshotBecause,
  }
  const time = formatDuration(elapsedMs)
  const text = `exported ${renderKeys(keys)} (${formatBytes(bytes)}) in ${time}`
  if (file !== undefined) await print(text, json)
  else if (isWatched || input.flag('json')) note(text, json)
}
