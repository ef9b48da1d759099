import {
  type CheckedPoint,
  CLOCKS_AGREE_MS,
  gapsOf,
  type InPlaceReport,
  parseLineName,
  type SavedBackup,
  tableNamesOf,
} from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { type CassioError, DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { formatBytes, formatDuration } from '../../output/units'

/** Formats backups as text and JSON. A "point" is one backup, full or incremental. Pure. */

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

const LISTED_NAMES_MAX = 12

/** Joins the first names, and counts the rest. JSON has all of them. */
export function listed(names: readonly string[]): string {
  const more = names.length - LISTED_NAMES_MAX
  return names.slice(0, LISTED_NAMES_MAX).join(', ') + (more > 0 ? ` and ${more} more` : '')
}

export function renderBackup(backup: SavedBackup): string {
  const { point, manifest, fullBecause, packBytes, copiedFileBytes, elapsedMs, deleted } = backup
  const kind = point.number === 0 ? 'a full backup' : 'an increment'
  const parts = [`${formatBytes(manifest.cellBytes)} of data as ${formatBytes(packBytes)}`]
  if (manifest.fileCount > 0) {
    const files = counted(manifest.fileCount, 'large file')
    parts.push(
      `${files} of ${formatBytes(manifest.fileBytes)} (${formatBytes(copiedFileBytes)} new)`,
    )
  }
  if (manifest.inPlaceCount > 0) parts.push(`${counted(manifest.inPlaceCount, 'file')} in place`)
  if (manifest.only !== undefined) parts.push(`only the keyspace ${manifest.only}`)
  else if (manifest.keyspaces) parts.push(counted(manifest.keyspaces.length + 1, 'keyspace'))
  if (manifest.cqlSchemas) parts.push(counted(tableNamesOf(manifest).length, 'table'))
  const time = formatDuration(elapsedMs)
  const lines = [`${formatTime(point.takenAtMs)} saved ${kind} in ${time}: ${parts.join(', ')}`]
  if (fullBecause !== undefined) lines.push(`  why full: ${fullBecause}`)
  if (deleted !== undefined && deleted.objects > 0) {
    const size = `${counted(deleted.objects, 'object')}, ${formatBytes(deleted.bytes)}`
    lines.push(
      `  deleted ${counted(deleted.chains, 'old chain')} and what no restore point needs: ${size}`,
    )
  }
  return lines.join('\n')
}

export function warningsOf(backup: SavedBackup): string[] {
  const { leftOut, clockAheadMs, deleted, reportProblem } = backup
  const warnings = leftOut.damaged.map(
    (sha256) =>
      `the restore point lacks the file ${sha256}, which is damaged in the cluster; put it again`,
  )
  for (const { name } of backup.manifest.lacking ?? []) {
    warnings.push(`the restore point lacks the keyspace ${name}: too many of its replicas are down`)
  }
  if (backup.twin !== undefined) {
    const { clusterId, number } = parseLineName(backup.point.line)
    const time = formatTime(backup.twin.takenAtMs)
    warnings.push(
      `the restore point of ${time} has this cluster's id, but is not in its past: a clone or a ` +
        'datacenter that was given up has saved it, or this cluster has lost data since. Those ' +
        `backups stay as they are, and these are --cluster ${clusterId.slice(0, 8)}.${number}`,
    )
  }
  if (backup.vanishedAtMs !== undefined) {
    warnings.push(
      `the address lacks the restore point of ${formatTime(backup.vanishedAtMs)} that was saved there; ` +
        'was its volume changed, or put back from a copy?',
    )
  }
  if (leftOut.inBucket.length > 0) {
    const files = counted(leftOut.inBucket.length, 'file')
    warnings.push(
      `the restore point needs the nodes' bucket for ${files} that a client deleted during the backup; ` +
        'the content stays there for --files-keep',
    )
  }
  if (backup.lacksVoters && backup.manifest.only === undefined) {
    warnings.push(
      'most voters have not answered; the restore point lacks any keyspace that they have created ' +
        'while they were cut off',
    )
  }
  if (Math.abs(clockAheadMs) >= CLOCKS_AGREE_MS) {
    const [gap, side] = [Math.abs(clockAheadMs), clockAheadMs > 0 ? 'ahead of' : 'behind']
    warnings.push(
      `the cluster's clock is ${formatDuration(gap)} ${side} this machine's; ` +
        'the times of restore points, the length of chains and --keep need both',
    )
  }
  const add = (what: string, problem: CassioError | undefined) => {
    if (problem !== undefined) warnings.push(`${what}: ${problem.message}`)
  }
  add(
    '--keep has not deleted everything, and tries again after the next full backup',
    deleted?.problem,
  )
  add('cassio status does not show this restore point', reportProblem)
  return warnings
}

export function backupToJson(backup: SavedBackup): object {
  const { point, manifest, packBytes, copiedFileBytes, leftOut, deleted } = backup
  const { chains = 0, objects = 0, bytes = 0 } = deleted ?? {}
  return {
    ...pointToJson({ ...point, manifest, packBytes }),
    fullBecause: backup.fullBecause ?? null,
    copiedFileBytes,
    leftOut,
    deleted: { chains, objects, bytes },
    heldMs: Math.round(backup.heldMs),
    elapsedMs: Math.round(backup.elapsedMs),
    warnings: warningsOf(backup),
  }
}

export function pointToJson(point: CheckedPoint): object {
  const { name, line, number, takenAtMs, manifest, packBytes } = point
  return {
    point: name,
    cluster: parseLineName(line).clusterId,
    line,
    kind: number === 0 ? 'full' : 'increment',
    takenAtMs,
    cells: manifest?.cellCount ?? null,
    cellBytes: manifest?.cellBytes ?? null,
    packBytes,
    files: manifest?.fileCount ?? null,
    fileBytes: manifest?.fileBytes ?? null,
    keyspaces: keyspacesOf(point) ?? null,
    ...(manifest?.cqlSchemas && { tables: tableNamesOf(manifest) }),
    gaps: (manifest && gapsOf(manifest)) ?? null,
  }
}

/** Describes any problem with files that a backup did not copy, but left in the nodes' bucket. */
export function renderInPlace({ count, gone, problem }: InPlaceReport): string | undefined {
  const files = `${counted(count, 'file')} in place`
  if (gone > 0) return `${gone.toLocaleString('en')} of ${files} ${gone === 1 ? 'is' : 'are'} gone`
  return problem && `${files} cannot be checked: ${problem.message}`
}

/** The names of a point's keyspaces; undefined if its manifest cannot be read. */
export function keyspacesOf({ manifest }: CheckedPoint): string[] | undefined {
  if (manifest?.only !== undefined) return [manifest.only]
  return manifest && [DEFAULT_KEYSPACE, ...(manifest.keyspaces ?? []).map(({ name }) => name)]
}
