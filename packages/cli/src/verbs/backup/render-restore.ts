import { type Changes, parseLineName, type SavedPoint, type TableChanges } from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { formatDuration } from '../../output/units'
import { counted, listed } from './render-backup'

/** Formats the results of a restore. A "point" is one backup, full or incremental. Pure. */

export function renderPoint({ name, takenAtMs, clusterId }: SavedPoint, nowMs: number): string {
  const age = formatDuration(Math.max(1_000, Math.round((nowMs - takenAtMs) / 1_000) * 1_000))
  const { number } = parseLineName(name.split('/')[0]!)
  const cluster = clusterId.slice(0, 8) + (number > 1 ? `.${number}` : '')
  return `the restore point of ${formatTime(takenAtMs)} (${age} ago) of cluster ${cluster}`
}

/** Returns a line of counts for keys, and a line for each other kind of thing that exists. */
export function renderChanges(changes: Changes, isDone: boolean): string {
  const words = isDone ? ['added', 'changed', 'deleted'] : ['to add', 'to change', 'to delete']
  const lines = (['keys', 'files', 'users', 'keyspaces'] as const).flatMap((what) => {
    const { added, changed, deleted, unchanged } = changes[what]
    if (what !== 'keys' && added + changed + deleted + unchanged === 0) return []
    const counts = [added, changed, deleted, unchanged].map((count) => count.toLocaleString('en'))
    const parts = [...words, 'unchanged'].map((word, i) => `${counts[i]} ${word}`)
    return `${`${what}:`.padEnd(6)} ${parts.join(', ')}`
  })
  const { added = [], replaced = [] } = changes.tables ?? {}
  const part = (names: readonly string[], word: string) =>
    `${names.length.toLocaleString('en')} ${word}${names.length > 0 ? ` (${listed(names)})` : ''}`
  if (added.length + replaced.length > 0) {
    const second = isDone ? 'replaced' : 'to replace'
    lines.push(`tables: ${part(added, words[0]!)}, ${part(replaced, second)}`)
  }
  return lines.join('\n')
}

/** Describes what the backup contains but the restore leaves out. */
export function remarksOn({ leftOut, uncheckedFiles, tables }: Changes): string[] {
  const { expired, leased, held, files, collections, users, sqlSchemas, earlier } = leftOut
  const keys = [
    ...(expired > 0 ? [counted(expired, 'expired key')] : []),
    ...(leased > 0 ? [`${counted(leased, 'key')} of leases`] : []),
  ]
  return [
    ...(keys.length > 0 ? [`Left out: ${keys.join(' and ')}.`] : []),
    ...(held > 0 ? [`Left alone: ${counted(held, 'key')} that leases hold in the cluster.`] : []),
    ...(files > 0
      ? [`Left out: ${counted(files, 'file')} whose content was damaged or gone.`]
      : []),
    ...collections.map(remarkOnCollection),
    ...(earlier > 0 ? ['Left out: files or collections in an earlier run of this restore.'] : []),
    ...(uncheckedFiles > 0
      ? [
          `Not checked: ${counted(uncheckedFiles, 'file')} in place, whose bucket has not ` +
            'answered the nodes. See cassio status.',
        ]
      : []),
    ...(users.length > 0
      ? [
          `Left alone: the passwords and grants of ${users.join(', ')}, which this cluster had ` +
            'already. A second restore rolls them back to the restore point.',
        ]
      : []),
    ...leftOut.memberships.map(
      ({ member, role }) =>
        `Left out: the membership of ${member} in ${role}, which is now another role with further ` +
        `grants. To add it: cassio grant ${member} role ${role}`,
    ),
    ...sqlSchemas.map(
      (keyspace) =>
        `Left alone: the SQL schema of the keyspace ${keyspace}, which is not that of the restore point. ` +
        'The rows of a dropped table appear once you have created it again.',
    ),
    ...(tables === undefined ? [] : remarksOnTables(tables)),
  ]
}

function remarksOnTables({ leftOut, leftAlone, unconfirmedBy }: TableChanges): string[] {
  const remarks: string[] = []
  if (leftOut.length > 0) {
    remarks.push(
      `Left out: the CQL tables of the restore point (${listed(leftOut)}), since --prefix and --missing ` +
        'concern keys. To restore a table: --table KEYSPACE.TABLE',
    )
  }
  if (leftAlone.length > 0) {
    remarks.push(`Left alone: the CQL tables that the restore point lacks (${listed(leftAlone)}).`)
  }
  if (unconfirmedBy !== undefined) {
    remarks.push(
      `Not confirmed by ${unconfirmedBy.join(', ')}. A node that is cut off serves the former ` +
        'tables until it is back, and its writes to them are lost.',
    )
  }
  return remarks
}

export type LeftOutCollection = Changes['leftOut']['collections'][number]

export function remarkOnCollection({ keyspace, key }: LeftOutCollection): string {
  return (
    `Left out: the collection ${JSON.stringify(key)} in the keyspace ${keyspace}, which was ` +
    'damaged when it was saved. An earlier restore point may have it: see --at and --prefix.'
  )
}
