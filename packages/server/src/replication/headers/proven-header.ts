import type { Header } from '@cassiopeia/collections'
import { CELL_STAMP_AT, cellValue, keyHash, stampMs } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'

export interface HeaderOutside {
  readonly key: Buffer
  readonly header: Header
  /** That of the key and of the elements. After a RENAME they may differ, and nothing is proven. */
  readonly partition: number
  readonly provenMs: number
}

/**
 * Whether the replicas outside the home have the elements that fit a header. Cells are written at
 * QUORUM, so only a proof of repair (`proof-rule.ts`) shows that they have arrived.
 *
 * 1. The proof covers the header's field *written*. So each replica has the cell of every element
 *    that the header does not list, or a later one, which the read notices.
 * 2. A later one may be a tombstone that was purged. But it was written after a later header was
 *    decided, and before a comparison. That one has copied the later header to each replica whose
 *    own was below the proof. So this node must have this very header, with a stamp below the
 *    proof, also after the elements were read.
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
