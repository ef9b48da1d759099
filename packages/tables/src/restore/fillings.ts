import type { Schema, Table } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type { Membership } from '@cassiopeia/kv'
import type { SchemaService } from '../schema/schema-service'

/** A repository keeps the point of an interrupted restore for a day, too. */
export const FILLING_KEPT_MS = 24 * 3_600_000
const CHECK_INTERVAL_MS = 600_000
const EDIT_MS = 10_000

/** Returns the hidden tables that restores are filling. */
export function fillingsOf(schema: Schema): Table[] {
  return schema.tables.flatMap(({ stored: { filling } }) =>
    filling === undefined ? [] : schema.fillingByNumber(filling.number)!,
  )
}

export function numbersByKeyspace(tables: readonly Table[]): Map<number, number[]> {
  const numbers = new Map(tables.map(({ keyspaceId }) => [keyspaceId, [] as number[]]))
  for (const { keyspaceId, number } of tables) numbers.get(keyspaceId)!.push(number)
  return numbers
}

export interface FillingExpiryParts {
  readonly membership: Membership
  readonly schema: SchemaService
  readonly ports: Pick<Ports, 'logger'>
}

/**
 * Gives up the fillings of a restore that was killed and never repeated, so that the sweep frees
 * their space. A filling is given up once this node has known it for `FILLING_KEPT_MS`, and no
 * restore has reported its progress in that time. Only the monotonic clock counts. Several nodes
 * may give up the same filling, which does no harm.
 */
export class FillingExpiry {
  /** For each filling's number: since when no restore has shown a sign of life. */
  private quietSinceMs = new Map<number, number>()
  private lastReports = ''
  private nextCheckMs = Number.NEGATIVE_INFINITY

  constructor(private readonly parts: FillingExpiryParts) {}

  tick(nowMs: number): void {
    const { membership, schema, ports } = this.parts
    if (nowMs < this.nextCheckMs || membership.view === undefined) return
    this.nextCheckMs = nowMs + CHECK_INTERVAL_MS
    const { fullRestore, partialRestore } = membership.view.map.backups ?? {}
    const reports = [fullRestore, partialRestore]
      .map((record) => (record?.isEnded === false ? record.activeAtMs : ''))
      .join()
    const known = reports === this.lastReports ? this.quietSinceMs : undefined
    this.lastReports = reports
    const fillings = fillingsOf(schema.current)
    this.quietSinceMs = new Map(fillings.map(({ number }) => [number, known?.get(number) ?? nowMs]))
    const isExpired = ({ number }: Table) =>
      nowMs - this.quietSinceMs.get(number)! >= FILLING_KEPT_MS
    for (const [keyspaceId, numbers] of numbersByKeyspace(fillings.filter(isExpired))) {
      schema.changeForRestore({ action: 'abandon', keyspaceId, numbers }, nowMs + EDIT_MS).then(
        () => ports.logger.info('an unfinished restore of tables was given up', { keyspaceId }),
        // The next check tries again.
        () => {},
      )
    }
  }
}
