/**
 * Estimates how much of a table lies in some partitions of this node's store. Tokens are hashes, so
 * any partition is a fair sample of the table, and so is the beginning of a partition.
 *
 * 1. The partitions are read in a random order, in batches that grow.
 * 2. In a large partition only the first tokens are read. Their share of the partition's range of
 *    tokens tells the size of the rest.
 * 3. After `SAMPLE_BYTES`, the partitions that were read stand for all.
 *
 * A smaller table is measured exactly. A CQL partition above `SAMPLE_BYTES` counts with only that
 * size. Cells are not merged, so deleted and expired rows count until they are swept.
 */
import { KeyPart, partAtOf, type TableId, tablePrefix } from '@cassiopeia/cql'
import type { Random } from '@cassiopeia/env'
import {
  afterPrefix,
  CELL_HEADER_BYTES,
  COLOCATED_TOKEN_AT,
  cellSize,
  isTombstone,
  KEYSPACE_PREFIX_BYTES,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'

/** One measurement reads about this many bytes of cells. */
const SAMPLE_BYTES = 4 * 1024 * 1024
/** The rest of a partition is skipped after this share of the sample, and this many tokens. */
const PARTITION_SHARE = 1 / 16
const TOKENS_MIN = 32
/** The size of the first batch of partitions, and the factor by which batches grow. */
const GROWTH = 8
/** A cell counts without these bytes, as it does in the size of its keyspace. */
const OVERHEAD_BYTES = CELL_HEADER_BYTES + KEYSPACE_PREFIX_BYTES
/** The first bytes of a token fit into a number, and are enough to tell CQL partitions apart. */
const TOKEN_BYTES = 6

export interface TableSize {
  /** One copy of the keys and values, without compression. */
  readonly bytes: number
  readonly cqlPartitions: number
}

export interface MeasureParts {
  readonly store: Pick<CellStore, 'scanRange'>
  readonly random: Pick<Random, 'unit'>
  readonly partitionBits: number
  readonly sampleBytes?: number
}

/** @throws as a scan does. */
export async function measureTable(
  table: TableId,
  partitions: readonly number[],
  { store, random, partitionBits, sampleBytes = SAMPLE_BYTES }: MeasureParts,
): Promise<TableSize> {
  const lower = tablePrefix(table)
  const upper = afterPrefix(lower)
  const sample = new Sample(2 ** (8 * TOKEN_BYTES - partitionBits), sampleBytes)
  const left = [...partitions]
  let covered = 0
  for (let count = GROWTH; left.length > 0 && !sample.isFull; count *= GROWTH) {
    const batch = draw(left, count, random)
    await store.scanRange({ partitions: batch, lower, upper }, sample.visit)
    covered += sample.isFull ? batch.indexOf(sample.partition) + 1 : batch.length
  }
  sample.endPartition(1)
  const scale = partitions.length / Math.max(1, covered)
  return { bytes: sample.bytes * scale, cqlPartitions: sample.cqlPartitions * scale }
}

/** Removes up to `count` random items from `left`, and returns them in rising order. */
function draw(left: number[], count: number, random: Pick<Random, 'unit'>): number[] {
  const drawn = new Uint32Array(Math.min(count, left.length))
  for (let i = 0; i < drawn.length; i += 1) {
    const at = count >= left.length + i ? 0 : Math.floor(random.unit() * left.length)
    drawn[i] = left[at]!
    left[at] = left.at(-1)!
    left.pop()
  }
  return Array.from(drawn.sort())
}

class Sample {
  /** The sums for the partitions that have ended. */
  bytes = 0
  cqlPartitions = 0
  /** The partition of the latest cell. */
  partition = -1
  private readBytes = 0
  private current = { readBytes: 0, bytes: 0, tokens: 0, lastToken: -1 }

  /** @param tokenSpan How many tokens a partition has. */
  constructor(
    private readonly tokenSpan: number,
    private readonly bytesMax: number,
  ) {}

  get isFull(): boolean {
    return this.readBytes >= this.bytesMax
  }

  readonly visit = (buffer: Buffer, at: number, partition: number): Visit => {
    if (partition !== this.partition) this.endPartition(1)
    this.partition = partition
    const { current, tokenSpan } = this
    const size = cellSize(buffer, at)
    const token = buffer.readUIntBE(at + CELL_HEADER_BYTES + COLOCATED_TOKEN_AT, TOKEN_BYTES)
    const isEnough =
      current.tokens >= TOKENS_MIN && current.readBytes >= this.bytesMax * PARTITION_SHARE
    if (isEnough && token !== current.lastToken) {
      this.endPartition((token % tokenSpan) / tokenSpan)
      return Visit.nextPartition
    }
    current.readBytes += size
    this.readBytes += size
    if (!isTombstone(buffer, at) && !isHeader(buffer.subarray(at, at + size))) {
      current.bytes += size - OVERHEAD_BYTES
      if (token !== current.lastToken) current.tokens += 1
      current.lastToken = token
    }
    if (!this.isFull) return Visit.next
    // One token tells nothing about the distance between tokens.
    this.endPartition(current.tokens > 1 ? (token % tokenSpan) / tokenSpan : 1)
    return Visit.stop
  }

  /** @param share How much of the partition's range of tokens was read. */
  endPartition(share: number): void {
    const scale = share > 0 ? 1 / share : 1
    this.bytes += this.current.bytes * scale
    this.cqlPartitions += this.current.tokens * scale
    this.current = { readBytes: 0, bytes: 0, tokens: 0, lastToken: -1 }
  }
}

/** A failed condition may leave a header in a CQL partition that has no rows. */
function isHeader(cell: Buffer): boolean {
  return cell[partAtOf(cell)] === KeyPart.header
}
