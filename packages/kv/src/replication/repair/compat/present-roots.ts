import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  invariant,
  keyHash,
  type RepairSummed,
} from '@cassiopeia/protocol'
import {
  type CellStore,
  DIGEST_BYTES,
  DigestBuilder,
  type PartitionDigest,
  rootOf,
  Visit,
} from '@cassiopeia/storage'
import { DEFAULT_LIMITS } from '../repair-limits'

/**
 * Answers 'repair-sums', by which releases up to 0.4.0 find the moving partitions that differ.
 *
 * Hashes the current cells of partitions, in memory and in tables. Unlike `CellStore.digest` it
 * writes nothing to tables, and includes the newest cells. So two replicas with the same cells get
 * the same result, unless one of them receives a write meanwhile.
 *
 * @param partitions In rising order.
 * @param cellsMax No further partition is begun once this many cells have been hashed.
 * @returns the root hashes of as many leading partitions as fit into one answer, at least one.
 * @throws the errors of `CellStore.scanRange`.
 */
export async function presentRoots(
  store: Pick<CellStore, 'scanRange'>,
  partitions: readonly number[],
  cellsMax: number = DEFAULT_LIMITS.examinedCells,
): Promise<RepairSummed> {
  const builder = new DigestBuilder(Number.POSITIVE_INFINITY)
  const roots = Buffer.alloc(partitions.length * DIGEST_BYTES)
  let cells = 0
  let index = 0
  let isCut = false
  const end = (): void => writeRoot(builder.take(partitions[index]!, false), roots, index)
  builder.begin(0)
  await store.scanRange({ partitions, withoutValues: true }, (cell, at, partition) => {
    if (partition !== partitions[index]) {
      end()
      builder.begin(0)
      index = partitions.indexOf(partition, index)
      invariant(index > 0, 'a scan returns the partitions that were asked for, in order')
      isCut = cells >= cellsMax
      if (isCut) return Visit.stop
    }
    cells += 1
    const keyAt = at + CELL_HEADER_BYTES
    builder.add(cell, at, keyHash(cell, keyAt, keyAt + cellKeyLength(cell, at)))
    return Visit.next
  })
  if (isCut) return { roots: roots.subarray(0, index * DIGEST_BYTES), cells }
  end()
  return { roots, cells }
}

/** The root of an empty partition stays zero. */
function writeRoot({ leaves }: PartitionDigest, roots: Buffer, index: number): void {
  if (leaves !== undefined) roots.set(rootOf(leaves), index * DIGEST_BYTES)
}
