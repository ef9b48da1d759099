import { partitionOfKeyAt } from '@cassiopeia/placement'
import { ConsistencyLevel, keyHash } from '@cassiopeia/protocol'
import type { ClusterView } from '../cluster/topology/cluster-view'
import type { ReadCoordinator } from '../replication/coordinator/read-coordinator'
import { readDecided } from '../replication/paxos/read-decided'
import { ExpiryWatch } from '../replication/watch/expiry-watch'
import { Watches } from '../replication/watch/watches'
import type { CollectionReader } from '../services/keys/collection-reader'
import type { NodeParts } from './node-parts'

const READ_MS = 2_000
/** The time for all elements of a collection, of which there may be a million. */
const ASSEMBLY_MS = 10_000

/** @param view The cluster as the node sees it. Undefined until it has formed. */
export function openWatches(
  { settings, journal, calls, serial, stamper, store, time, ports }: NodeParts,
  reads: Pick<ReadCoordinator, 'get'>,
  collections: CollectionReader,
  view: () => ClusterView | undefined,
): Watches {
  const { memory } = settings
  const { timers, clock } = ports
  journal.expiries = new ExpiryWatch({ store, timers, clock, view }, memory.limits.watchExpiries)
  return new Watches(journal, calls, memory, {
    timers,
    random: ports.random,
    tuning: ports.tuning,
    view,
    nowMs: () => time.refresh(),
    wallMs: () => clock.wallMs(),
    stampTimeMs: () => stamper.reading.stampTimeMs,
    read: (key, proposed) => readDecided(serial, key, time.refresh() + READ_MS, proposed),
    isTooLarge: (header) => collections.isTooLarge(header),
    assemble: (cell) => collections.assembleVersion(cell, time.refresh() + ASSEMBLY_MS),
    repair: (key) => repairKey(reads, key, view()!.table.partitionBits, time.refresh() + READ_MS),
  })
}

/**
 * Reads a key at ALL, which gives its newest cell to every replica.
 * @returns false if that has failed. Never rejects.
 */
function repairKey(
  reads: Pick<ReadCoordinator, 'get'>,
  key: Buffer,
  partitionBits: number,
  deadlineMs: number,
): Promise<boolean> {
  const hash = keyHash(key, 0, key.length)
  const partition = partitionOfKeyAt(key, 0, key.length, hash, partitionBits)
  return new Promise((resolve) => {
    const onRead = () => resolve(true)
    const onFailed = () => resolve(false)
    const requester = { onFound: onRead, onNotFound: onRead, onWritten: onRead, onFailed }
    reads.get(requester, 0, ConsistencyLevel.ALL, deadlineMs, key, 0, key.length, partition, hash)
  })
}
