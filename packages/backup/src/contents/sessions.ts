import { type CassioError, cellValue, inKeyspace, LEASE_KEY_PREFIX } from '@cassiopeia/protocol'
import type { CellSource } from '../cells/cell-source'
import { loadDecoders } from '../cells/decoders'
import type { LockResolver } from '../cells/lock-resolver'
import { hasPrefix, visitLiveCells } from './live-cells'

/** The fences of the sessions of leases, in hexadecimal. */
export type Sessions = ReadonlySet<string>

export const LEASE_RECORDS: Buffer = Buffer.concat([LEASE_KEY_PREFIX, Buffer.from('r')])

/** Adds the sessions in a lease's record. */
export function addSessions(sessions: Set<string>, record: Buffer): void {
  try {
    for (const { fence } of loadDecoders().leaseRecord(record)) sessions.add(fence)
  } catch (error) {
    // No keeper can end such a lease either, so its keys stay. That must not stop a restore.
    if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
  }
}

export async function readSessions(
  source: CellSource,
  keyspaceId: number,
  locks: LockResolver,
): Promise<Sessions> {
  const sessions = new Set<string>()
  for await (const page of source.cells({ prefix: inKeyspace(keyspaceId, LEASE_RECORDS) })) {
    await visitLiveCells(page.cells, locks, (cells, at) => {
      if (hasPrefix(cells, at, LEASE_RECORDS)) addSessions(sessions, cellValue(cells, at))
    })
  }
  return sessions
}
