import type { PartitionChange, PartitionRead, RowPage, Value } from '@cassiopeia/cql'
import type { PauseStep } from './pauses'

/** What the leader of a CQL partition is asked to do. */
export type LeaderRequest = {
  /** The cells that a caller outside the home has read in its own datacenter. */
  readonly sentAlong: readonly Buffer[]
} & (
  | {
      readonly kind: 'change'
      readonly subject: PartitionChange
      /** The driver's timestamp. */
      readonly timestamp: bigint
      /** The time from which the change's expiries were computed. */
      readonly boundMs: number
    }
  | {
      readonly kind: 'read'
      readonly subject: PartitionRead
      /** A pause begins with the answer. Its other steps read nothing. */
      readonly pause?: PauseStep
    }
)

export type LeaderAnswer =
  /** A quorum has the cells. */
  | { readonly kind: 'applied'; readonly cells: readonly Buffer[] }
  | { readonly kind: 'failed'; readonly rows: readonly (readonly Value[])[] }
  | { readonly kind: 'page'; readonly page: RowPage }

/**
 * Each object, array and value counts as this many bytes besides its content. So a limit on the
 * weight also keeps a message below MessagePack's limit on elements.
 */
const ITEM_BYTES = 16

/**
 * Returns a change whose times to live begin at `wallMs`, when its conditions are tested. Otherwise
 * changes that have waited would write rows that have expired already, and each would find none.
 */
export function timedAt(change: PartitionChange, wallMs: number, boundMs: number): PartitionChange {
  const seconds = Math.floor(wallMs / 1000) - Math.floor(boundMs / 1000)
  if (!(seconds > 0)) return change
  const delayed = <Part extends object>(part: Part): Part =>
    'expiry' in part && part.expiry ? { ...part, expiry: Number(part.expiry) + seconds } : part
  const effects = change.effects.map(({ target, entries, edits }) => ({
    target,
    entries: entries.map(delayed),
    edits: edits.map(delayed),
  }))
  return { ...change, effects }
}

/** Estimates the memory of a request. */
export function weightOfRequest({ subject, sentAlong }: LeaderRequest): number {
  const parts = 'effects' in subject ? [subject.checks, subject.effects] : subject.ranges
  return weightOf(parts) + weightOf(sentAlong) + subject.partitionKey.length
}

/** Estimates the memory of plain data, which must not be deeply nested. */
export function weightOf(data: unknown): number {
  if (typeof data !== 'object' || data === null) return ITEM_BYTES
  if (data instanceof Uint8Array) return ITEM_BYTES + data.length
  let weight = ITEM_BYTES
  if (Array.isArray(data)) for (const item of data) weight += weightOf(item)
  else for (const name in data) weight += weightOf((data as Record<string, unknown>)[name])
  return weight
}
