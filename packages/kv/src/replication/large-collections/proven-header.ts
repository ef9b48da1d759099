import type { Header } from '@cassiopeia/collections'
import { CELL_STAMP_AT, cellValue, keyHash, stampMs } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'

/** The header of a large collection, as read outside the datacenters that run Paxos. */
export interface HeaderOutside {
  readonly key: Buffer
  readonly header: Header
  /** The partition of the key. The caller checks that the elements are in this partition too. */
  readonly partition: number
  /** Repair has shown that all replicas have every cell with a stamp up to this time. */
  readonly provenMs: number
}

/**
 * Whether the replicas outside the home (the datacenters that run Paxos) have the elements that
 * belong to a header. Elements are written at QUORUM, which waits only for the home. So only repair
 * can show that the elements have arrived (`proof-rule.ts`). Two conditions must hold:
 *
 * 1. The header's stamp `written` is not above `provenMs`. The header itself lists all changes
 *    after `written`. Each replica then has the cell of every other element, or a newer cell, which
 *    the read notices.
 * 2. After the elements were read, this node still has exactly this header, with a stamp up to
 *    `provenMs`. The read would miss a newer cell that is a purged tombstone. But such a tombstone
 *    was written after a newer header was decided, and before a comparison by repair. That
 *    comparison has copied the newer header to each replica whose own header was below `provenMs`.
 */
export function isProven(
  store: Pick<CellStore, 'read'>,
  { key, header, partition, provenMs }: HeaderOutside,
): Promise<boolean> {
  return new Promise((resolve) => {
    if (stampMs(Buffer.from(header.fields.written, 'hex'), 0) > provenMs) return resolve(false)
    const sink: ReadSink = {
      onRead: (_token, cell, at) => {
        const isOld = cell !== undefined && stampMs(cell, at + CELL_STAMP_AT) <= provenMs
        resolve(isOld && cellValue(cell, at).equals(header.encoded))
      },
      onReadFailed: () => resolve(false),
    }
    store.read(key, 0, key.length, partition, keyHash(key, 0, key.length), sink, 0)
  })
}
