/** Helpers that describe the input and output tables of merges and purge jobs. */
import type { Clock } from '@cassiopeia/env'
import type { TableRef } from '../../jobs/job'
import type { OutputSettings } from '../../jobs/job-output'
import type { ManifestTable } from '../../manifest/format'
import type { StoreSettings } from '../../options'
import { type BlockCompression, plainBytes } from '../../table/table-info'
import type { TableSet } from '../versions/table-set'

/** Table numbers reserved for one job. */
const NUMBERS_PER_JOB = 1_000_000
/**
 * A merge of all data writes about this many tables. It releases its inputs after each output
 * table, so more tables need less extra space. Size limits apply, since tiny tables gain little.
 */
const TABLES_PER_MERGE = 32
const TABLE_BYTES_MIN = 2 * 1024 * 1024
/**
 * Smaller merges write tables as large as a merge of all data, up to this size. Each table costs
 * several syncs and a new manifest, but larger ones raise the disk space that is kept for merges.
 */
const SMALL_MERGE_TABLE_BYTES_MAX = 8 * 1024 * 1024
const TABLE_BYTES_MAX = 1024 * 1024 * 1024

export interface OutputParts {
  readonly settings: StoreSettings
  readonly directory: string
  readonly clock: Clock
  readonly tables: TableSet
}

export function entriesOf(tables: TableSet, numbers: readonly number[]): ManifestTable[] {
  const wanted = new Set(numbers)
  return tables.state.tables.filter(({ info }) => wanted.has(info.number))
}

/** The output settings for a job that reads `refs`. Reserves table numbers for the job. */
export function outputSettings(
  { settings, directory, tables, clock }: OutputParts,
  refs: readonly TableRef[],
  compression: BlockCompression,
): OutputSettings {
  const shareOf = (some: readonly TableRef[]) => Math.ceil(sizeOf(some) / TABLES_PER_MERGE)
  const shareOfAll = Math.min(SMALL_MERGE_TABLE_BYTES_MAX, shareOf(tables.state.tables))
  const share = Math.max(shareOf(refs), shareOfAll)
  const tableBytes =
    settings.tableBytes || Math.min(TABLE_BYTES_MAX, Math.max(TABLE_BYTES_MIN, share))
  const { blockBytes, filterBitsPerKey, beginnings } = settings
  return {
    directory,
    settings: { blockBytes, filterBitsPerKey, beginnings, compression, tableBytes },
    firstNumber: tables.takeNumbers(NUMBERS_PER_JOB),
    createdMs: clock.wallMs(),
  }
}

/**
 * A merge compresses its output if it writes the bottom (largest) run, or if any input is
 * compressed. The latter is needed because the space kept for merges assumes that data never grows.
 */
export function compressionOf(
  { compression, compressBottomRun }: StoreSettings,
  inputs: readonly TableRef[],
  full: boolean,
): BlockCompression {
  if (compression !== 'none' || !compressBottomRun) return compression
  return full || plainSizeOf(inputs) > sizeOf(inputs) ? 'sampled' : 'none'
}

function sizeOf(refs: readonly TableRef[]): number {
  return refs.reduce((sum, { info }) => sum + info.bytes, 0)
}

export function plainSizeOf(refs: readonly TableRef[]): number {
  return refs.reduce((sum, { info }) => sum + plainBytes(info), 0)
}
