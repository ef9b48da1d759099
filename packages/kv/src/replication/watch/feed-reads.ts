import { partitionOfKeyAt } from '@cassiopeia/placement'
import { type ConsistencyCode, ConsistencyLevel, cellSize, keyHash } from '@cassiopeia/protocol'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { avoidsHome } from '../../cluster/topology/row-levels'
import type { ReadCoordinator } from '../coordinator/read-coordinator'
import { readDecided } from '../paxos/read-decided'
import { bareCellOf } from './change-journal'
import { rowOfKey } from './feed-scope'
import type { WatchLevel } from './watched-replicas'
import type { FeedReads } from './watches'

const READ_MS = 2_000
/** The time allowed for reading all elements of a collection, which may have a million. */
const ASSEMBLY_MS = 10_000

export interface FeedReadsParts {
  readonly serial: Parameters<typeof readDecided>[0]
  readonly reads: Pick<ReadCoordinator, 'get'>
  readonly collections: {
    assembleVersion(
      cell: Buffer,
      level: WatchLevel,
      deadlineMs: number,
    ): Promise<Buffer | undefined>
  }
  readonly time: { refresh(): number }
  view(): ClusterView
}

/**
 * Returns the functions by which a change feed reads keys. The *home* datacenters run a key's Paxos
 * rounds. A feed that follows a datacenter outside the home reads only in that datacenter, so that
 * it keeps working while the home is unreachable: see rule 10 in `key-versions.ts`.
 */
export function feedReads(level: WatchLevel, parts: FeedReadsParts): FeedReads {
  const { serial, collections, time, view } = parts
  const isOutside = (key: Buffer) => avoidsHome(rowOfKey(view(), key), level)
  return {
    read: (key, proposed) =>
      isOutside(key)
        ? readVersion(parts, key, level)
        : readDecided(serial, key, time.refresh() + READ_MS, proposed),
    assemble: (cell) => collections.assembleVersion(cell, level, time.refresh() + ASSEMBLY_MS),
    async repair(key) {
      if (isOutside(key)) return false
      // A read at ALL writes the newest cell back to every replica that lacks it.
      return (await readVersion(parts, key, ConsistencyLevel.ALL).catch(() => {})) !== undefined
    },
  }
}

/** Reads a key's newest cell, even a tombstone. A missing key gives a tombstone without a stamp. */
export function readVersion(
  parts: Pick<FeedReadsParts, 'reads' | 'time' | 'view'>,
  key: Buffer,
  level: ConsistencyCode,
): Promise<Buffer> {
  const hash = keyHash(key, 0, key.length)
  const partition = partitionOfKeyAt(key, 0, key.length, hash, parts.view().table.partitionBits)
  const deadlineMs = parts.time.refresh() + READ_MS
  return new Promise((resolve, reject) => {
    const requester = {
      readsRemovals: true,
      onFound: (_: number, cell: Buffer, at: number) =>
        resolve(Buffer.from(cell.subarray(at, at + cellSize(cell, at)))),
      onNotFound: () => resolve(bareCellOf(key)),
      onWritten: () => {},
      onFailed: (_: number, error: Error) => reject(error),
    }
    parts.reads.get(requester, 0, level, deadlineMs, key, 0, key.length, partition, hash)
  })
}
