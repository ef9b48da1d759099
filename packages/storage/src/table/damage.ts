import { messageOf } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { TableDamage } from '../jobs/job'

/**
 * The error that reports damage in a table. It has the fields of a `TableDamage`, and keeps them
 * when it is sent from one thread to another.
 */
export interface TableCorruption extends CassioError {
  readonly table: number
  /** Offset and size of the damage in the file, in bytes. */
  readonly at: number
  readonly bytes: number
  /** Set if a value is damaged: the partition of its key. */
  readonly partition?: number | undefined
}

export function corruption(path: string, damage: TableDamage): TableCorruption {
  const { table, at, bytes, what, partition } = damage
  const where = `${bytes} bytes at ${at}`
  const error = new CassioError('CASSIO_CORRUPT', `${path} is damaged, ${where}: ${what}`)
  return Object.assign(error, { table, at, bytes, ...(partition !== undefined && { partition }) })
}

/** Returns the `what` of the damage that a `TableCorruption` reports. */
export function findingOf(error: unknown): string {
  return messageOf(error).replace(/^.*? is damaged, \d+ bytes at \d+: /, '')
}

/** The damaged pieces of a table. They are not read again. */
export class QuarantinedPieces {
  private readonly damages: TableDamage[] = []

  /** @returns false when the piece is already known. */
  add(damage: TableDamage): boolean {
    const { at, bytes } = damage
    if (this.damages.some((known) => known.at === at && known.bytes === bytes)) return false
    this.damages.push(damage)
    return true
  }

  /** Returns known damage in the `bytes` bytes from `at` on, if there is any. */
  within(at: number, bytes: number): TableDamage | undefined {
    return this.damages.find((known) => known.at < at + bytes && at < known.at + known.bytes)
  }
}
