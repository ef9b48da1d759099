import {
  isKeyspaceList,
  type KeyspaceSchema,
  needsRoles,
  type PointGaps,
  pack,
  parseStoredAccess,
  unpack,
} from '@cassiopeia/protocol'
import type { Lineage, Moment, SavedKeyspace } from '../cells/cell-source'
import { damaged } from './errors'
import { STREAMS, type Stream } from './names'
import { ObjectVersion } from './seal'

/**
 * Describes a point (one backup). The manifest is written last, and makes the point exist. Pure.
 * @see docs/internals/formats/backup.md
 */
export interface Manifest extends Moment {
  /** The full name of the point that this increment continues. A full backup has none. */
  readonly parent?: string | undefined
  readonly partitionBits: number
  /** An opaque position, which the next increment passes as `CutOptions.since`. */
  readonly next: Buffer
  readonly cellCount: number
  /** The size of the cells before compression. */
  readonly cellBytes: number
  readonly valueBytesMax: number
  /** The number and size of the large files that this point saves and its ancestors lack. */
  readonly fileCount: number
  readonly fileBytes: number
  /** The number of files that `--files-in-place` has left in the cluster's own bucket. */
  readonly inPlaceCount: number
  /** How many files the point lacks, because they were damaged in the cluster. Absent if none. */
  readonly damagedFileCount?: number | undefined
  /** The cluster's nodes. Set only if the cluster noted this point: see `runner/lineage.ts`. */
  readonly lineage?: Lineage | undefined
  /** If the cluster has not noted this point: the full name of the last point that it did note. */
  readonly lastNoted?: string | undefined
  /** How far the cluster's clock was ahead of the backup process's clock. Absent if they agreed. */
  readonly clockAheadMs?: number | undefined
  readonly packs: Readonly<Record<Stream, readonly PackEntry[]>>
}

/** Describes a pack: one of the objects that hold the point's data, as a series of blocks. */
export interface PackEntry {
  readonly salt: Buffer
  /** The size of the pack, and the offset of the pack's index, which is its last block. */
  readonly bytes: number
  readonly indexAt: number
  readonly lastPartition: number
}

type Check = (value: unknown) => boolean

export const isCount: Check = (value) => Number.isSafeInteger(value) && (value as number) >= 0
export const isBytes: Check = (value) => Buffer.isBuffer(value)
export const isText: Check = (value) => typeof value === 'string'

const FIELDS: Readonly<Record<Exclude<keyof Manifest, 'packs'>, Check>> = Object.freeze({
  clusterId: isText,
  takenAtMs: Number.isFinite,
  featureLevel: isCount,
  access: (value) => value === undefined || isBytes(value),
  keyspaces: (value) => value === undefined || isSavedKeyspaces(value),
  only: (value) => value === undefined || isText(value),
  cqlSchemas: (value) => value === undefined || (Array.isArray(value) && value.every(isSchema)),
  parent: (value) => value === undefined || isText(value),
  partitionBits: (value) => isCount(value) && (value as number) <= 20,
  next: isBytes,
  cellCount: isCount,
  cellBytes: isCount,
  valueBytesMax: isCount,
  fileCount: isCount,
  fileBytes: isCount,
  inPlaceCount: isCount,
  damagedFileCount: (value) => value === undefined || isCount(value),
  lacking: (value) => value === undefined || isKeyspaceList(value),
  lineage: (value) => value === undefined || isLineage(value),
  lastNoted: (value) => value === undefined || isText(value),
  clockAheadMs: (value) => value === undefined || Number.isSafeInteger(value),
})
const PACK_FIELDS = Object.freeze([isBytes, isCount, isCount, isCount])

function isSavedKeyspaces(value: unknown): boolean {
  const hasFlag = (each: Partial<SavedKeyspace>) => typeof each.isWhole === 'boolean'
  return isKeyspaceList(value) && value.every(hasFlag)
}

function isSchema(value: unknown): boolean {
  const { keyspaceId, tables, content } = Object(value) as Partial<KeyspaceSchema>
  return isCount(keyspaceId) && Array.isArray(tables) && tables.every(isText) && isBytes(content)
}

function isLineage(value: unknown): boolean {
  const { nodes, members } = Object(value) as Partial<Lineage>
  return isTable(nodes, [isText, isText]) && Array.isArray(members) && members.every(isText)
}

/** The lowest version of the format that can hold the manifest. */
export function versionOf({ cqlSchemas, access }: Manifest): ObjectVersion {
  const users = access && parseStoredAccess(unpack(access))?.users
  if (users?.some(needsRoles)) return ObjectVersion.withRoles
  return cqlSchemas === undefined ? ObjectVersion.first : ObjectVersion.withTables
}

export function encodeManifest(manifest: Manifest): Buffer {
  const fields: [string, unknown][] = Object.entries(manifest).filter(
    ([name, value]) => name in FIELDS && value !== undefined,
  )
  for (const stream of STREAMS) {
    const packs = manifest.packs[stream]
    fields.push([stream, packs.map((one) => [one.salt, one.bytes, one.indexAt, one.lastPartition])])
  }
  return pack(Object.fromEntries(fields))
}

/** Ignores fields that it does not know. @throws CassioError CASSIO_CORRUPT. */
export function decodeManifest(bytes: Buffer, name: string): Manifest {
  const given = Object(unpackOrUndefined(bytes)) as Record<string, unknown>
  const fields = Object.entries(FIELDS).map(([field, isValid]) => {
    if (!isValid(given[field])) throw damaged(name, `has no valid ${field}`)
    return [field, given[field]]
  })
  const packs = STREAMS.map((stream) => {
    const rows = given[stream]
    if (!isTable<[Buffer, number, number, number]>(rows, PACK_FIELDS)) {
      throw damaged(name, `has no valid list of ${stream}`)
    }
    const entries = rows.map(([salt, bytes, indexAt, lastPartition]): PackEntry => {
      if (indexAt >= bytes) throw damaged(name, 'names a pack without an index')
      return { salt, bytes, indexAt, lastPartition }
    })
    return [stream, entries]
  })
  return { ...Object.fromEntries(fields), packs: Object.fromEntries(packs) }
}

export function unpackOrUndefined(bytes: Buffer): unknown {
  try {
    return unpack(bytes)
  } catch {
    return undefined
  }
}

/** Whether `rows` is an array of arrays whose first items pass the checks in `columns`. */
export function isTable<Row>(rows: unknown, columns: readonly Check[]): rows is Row[] {
  const isRow = (row: unknown) => Array.isArray(row) && columns.every((check, i) => check(row[i]))
  return Array.isArray(rows) && rows.every(isRow)
}

export function packBytesOf({ packs }: Manifest): number {
  return STREAMS.flatMap((stream) => packs[stream]).reduce((sum, { bytes }) => sum + bytes, 0)
}

/** The keyspaces and files that a point could not save; undefined if it is complete. */
export function gapsOf({ lacking = [], damagedFileCount = 0 }: Manifest): PointGaps | undefined {
  if (lacking.length + damagedFileCount === 0) return undefined
  return { keyspaces: lacking.map(({ name }) => name), files: damagedFileCount }
}
