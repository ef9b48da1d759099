import { type SavedPoint, type Scratch, savedKeyspace } from '@cassiopeia/backup'
import { processClock } from '@cassiopeia/env'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import {
  ExportFile,
  type ExportHeader,
  type ExportTarget,
  exportPoint,
  FORMAT,
  inspectOutput,
  keepExportOfOtherCluster,
  VERSION,
} from '@cassiopeia/transfer'
import { renderKeys } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import { noteOtherKeyspaces, noteTables, streamTarget } from '../transfer/copy-keys'
import { interrupted, meterOf } from '../transfer/progress'
import type { VerbCall, VerbOutcome } from '../verb'
import { type LeftOutCollection, remarkOnCollection } from './render-restore'

/** `cassio restore ADDRESS --to FILE`: exports the keys of one backup (a "point") to a file. */
export async function exportToFile(
  call: VerbCall,
  point: SavedPoint,
  scratch: Scratch,
): Promise<VerbOutcome> {
  const { input, request, print, note } = call
  const path = input.text('to')!
  const prefix = input.data('prefix')
  const keyspace = savedKeyspace(point, input.text('keyspace') ?? DEFAULT_KEYSPACE)
  const header: ExportHeader = {
    format: FORMAT,
    version: VERSION,
    exportedAt: new Date(point.takenAtMs).toISOString(),
    clusterId: point.clusterId,
    ...(keyspace && { keyspace: keyspace.name }),
    ...(typeof prefix === 'string' && { prefix }),
    stamps: false,
  }
  const collections: LeftOutCollection[] = []
  const meter = meterOf(call)
  const { keys, bytes, complete } = await exportPoint(point, await openTarget(path, point, call), {
    header,
    prefix,
    scratch,
    signal: request.signal,
    keyspaceId: keyspace?.id,
    checkpoint: undefined,
    onProgress: (progress) => meter.update(progress),
    onDamaged(key) {
      collections.push({ keyspace: keyspace?.name ?? DEFAULT_KEYSPACE, key: key.toString() })
    },
  })
  if (!complete) throw interrupted(call, undefined)
  const elapsedMs = Math.round(meter.elapsedMs)
  const file = path === '-' ? null : path
  const json = {
    outcome: 'exported',
    point: point.name,
    exported: keys,
    bytes,
    elapsedMs,
    file,
    leftOut: { collections },
  }
  const time = formatDuration(elapsedMs)
  const text = `exported ${renderKeys(keys)} (${formatBytes(bytes)}) in ${time}`
  if (file === null) note(text, json)
  else await print(text, json)
  noteOtherKeyspaces(call, point.keyspaces)
  const schema = point.cqlSchemas?.find(({ keyspaceId }) => keyspaceId === (keyspace?.id ?? 0))
  noteTables(call, schema?.tables ?? [])
  for (const collection of collections) note(remarkOnCollection(collection))
  return collections.length > 0 ? 'missing' : 'found'
}

async function openTarget(path: string, point: SavedPoint, call: VerbCall): Promise<ExportTarget> {
  const found = path === '-' ? undefined : await inspectOutput(path)
  if (found === undefined || found.isStream) return streamTarget(path, call)
  const kept = await keepExportOfOtherCluster(found.path, point.clusterId)
  if (kept !== undefined)
    call.note(`${path} is an export of another cluster. It is kept as ${kept}`)
  // Tag the unfinished file with the backup's name, so that `export --resume` cannot continue it.
  return (await ExportFile.open(found.path, point.name, false, processClock.nowMs)).target
}
