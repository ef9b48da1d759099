import type { KeyspaceInfo } from '@cassiopeia/protocol'
import type { Style } from './style'
import { type Column, renderTable } from './table'
import { formatBytes, formatDuration } from './units'

interface KeyspaceColumn extends Column {
  readonly of: (keyspace: KeyspaceInfo) => string | null | undefined
}

/** `of` gives the text to show. A narrow terminal drops the highest `spare` column first. */
const COLUMNS: readonly KeyspaceColumn[] = [
  { title: 'number', align: 'right', of: ({ number }) => String(number) },
  { title: 'name', of: ({ name }) => name },
  { title: 'replicas', of: replicasOf },
  { title: 'home', spare: 1, of: ({ home }) => home?.join(',') },
  { title: 'level', spare: 2, of: ({ level }) => level },
  { title: 'ttl', of: ({ ttlMs }) => (ttlMs === null ? null : formatDuration(ttlMs)) },
  { title: 'size', align: 'right', of: ({ bytes }) => sizeOf(bytes) },
  { title: 'quota', align: 'right', of: ({ quotaBytes }) => sizeOf(quotaBytes) },
  { title: 'notes', of: notesOf },
]

/** Shows keyspaces as a table, without the columns that would be empty. Pure. */
export function renderKeyspaces(keyspaces: readonly KeyspaceInfo[], style: Style): string {
  const columns = COLUMNS.filter(({ of }) => keyspaces.some(of))
  const rows = keyspaces.map((keyspace) => columns.map(({ of }) => of(keyspace) ?? ''))
  return renderTable(columns, rows, style)
}

function replicasOf({ factors, replicationFactor }: KeyspaceInfo): string {
  return factors === null ? String(replicationFactor) : listOf(factors)
}

function listOf(factors: Readonly<Record<string, number>>): string {
  return Object.entries(factors)
    .map(([datacenter, factor]) => `${datacenter}=${factor}`)
    .join(',')
}

function sizeOf(bytes: number | null | undefined): string | undefined {
  return typeof bytes === 'number' ? formatBytes(bytes) : undefined
}

function notesOf(keyspace: KeyspaceInfo): string {
  const { isDropped, hashTags, bytes = 0, quotaBytes, movingPartitions } = keyspace
  const notes = [
    isDropped && 'dropped',
    quotaBytes !== null && bytes > quotaBytes && 'over its quota',
    keyspace.lostFactors && `lost ${listOf(keyspace.lostFactors)}`,
    movingPartitions > 0 && `${movingPartitions} partitions to move`,
    hashTags && 'hash tags',
  ]
  return notes.filter(Boolean).join(', ')
}
