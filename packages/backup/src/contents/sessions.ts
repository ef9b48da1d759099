import {
  type CassioError,
  cellValue,
  decodeLeaseRecord,
  inKeyspace,
  KeySet,
  keysOfSession,
  LEASE_KEY_PREFIX,
} from '@cassiopeia/protocol'
import type { CellSource } from '../cells/cell-source'
import type { LockResolver } from '../cells/lock-resolver'
import { hasPrefix, visitLiveCells } from './live-cells'

/** The keys (latin1) of each session, one holding of a lease, by its fencing token (hex). */
export type Sessions = Map<string, Set<string>>

export const LEASE_RECORDS: Buffer = Buffer.concat([LEASE_KEY_PREFIX, Buffer.from('r')])

export function addSessions(sessions: Sessions, record: Buffer): void {
  try {
    for (const session of decodeLeaseRecord(record)) {
      // Two leases that were taken in the same millisecond may have the same fencing token.
      const keys = sessions.get(session.fence) ?? new KeySet()
      for (const key of keysOfSession(session)) keys.add(key.toString('latin1'))
      sessions.set(session.fence, keys)
    }
  } catch (error) {
    // Skip a corrupt record. Nodes cannot end that lease either, so the lease's keys are restored.
    if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
  }
}

export async function readSessions(
  source: CellSource,
  keyspaceId: number,
  locks: LockResolver,
): Promise<Sessions> {
  const sessions: Sessions = new Map()
  for await (const page of source.cells({ prefix: inKeyspace(keyspaceId, LEASE_RECORDS) })) {
    await visitLiveCells(page.cells, locks, (cells, at) => {
      if (hasPrefix(cells, at, LEASE_RECORDS)) addSessions(sessions, cellValue(cells, at))
    })
  }
  return sessions
}
