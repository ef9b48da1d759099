import {
  CELL_STAMP_AT,
  CellFlag,
  COLOCATED_REST_AT,
  ConsistencyLevel,
  cellBytes,
  cellKey,
  cellValue,
  colocatedKey,
  isTombstone,
  STAMP_BYTES,
  tokenOfPartition,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { Node } from '../../../src/node/node'
import type { Slice, SliceRange } from '../../../src/replication/replica/slice'
import { decodeAnswer, SLICE_BYTES_MAX } from '../../../src/replication/replica/slice-format'
import { readSlice } from '../../../src/replication/replica/slice-reader'

const TIMEOUT_MS = 2_000

/** Reads and writes the colocated keys of one partition, which have short names here. */
export class PartitionCells {
  constructor(
    readonly partition: number,
    private readonly partitionBits: number,
  ) {}

  static of(node: Node, partition: number): PartitionCells {
    return new PartitionCells(partition, node.coordinator.shared.view!.table.partitionBits)
  }

  key(name: string): Buffer {
    return colocatedKey(tokenOfPartition(this.partition, this.partitionBits), Buffer.from(name))
  }

  /** A cell with a new stamp of this node. A value of null makes a tombstone. */
  cell(node: Node, name: string, value: string | Buffer | null): Buffer {
    const cell = unstampedCell(this.key(name), value)
    const { stamper, ports } = node.coordinator.shared
    if (!stamper.stamp(cell, CELL_STAMP_AT, ports.clock.wallMs())) throw new Error('no stamp')
    return cell
  }

  range(cellsMax = 10_000, isReverse = false, lower = '', upper = '~'): SliceRange {
    return { lower: this.key(lower), upper: this.key(upper), isReverse, cellsMax }
  }

  mutate(node: Node, cells: readonly Buffer[], level = QUORUM): Promise<void> {
    return node.coordinator.partitions.mutate(this.partition, cells, level, deadlineOf(node))
  }

  write(node: Node, values: Record<string, string | Buffer | null>, level = QUORUM): Promise<void> {
    const cells = Object.entries(values).map(([name, value]) => this.cell(node, name, value))
    return this.mutate(node, cells, level)
  }

  slice(node: Node, names: readonly string[], ranges: readonly SliceRange[] = [], level = QUORUM) {
    return node.coordinator.partitions.slice(this.sliceOf(names, ranges), level, deadlineOf(node))
  }

  /** The first page of all cells, as `textOf` shows them. */
  async read(node: Node, level = QUORUM): Promise<string[]> {
    const { pages } = await this.slice(node, [], [this.range()], level)
    return pages[0]!.cells.map((cell) => textOf(cell)!)
  }

  /** Like `read`, from this node's own store. */
  stored(node: Node): Promise<string[]> {
    const slice = this.sliceOf([], [this.range()])
    return new Promise((resolve, reject) => {
      readSlice(node.coordinator.shared.store, slice, SLICE_BYTES_MAX, {
        onSlice: (bytes) =>
          resolve(decodeAnswer(bytes, slice)!.pages[0]!.cells.map((cell) => textOf(cell)!)),
        onSliceFailed: reject,
      })
    })
  }

  sliceOf(names: readonly string[], ranges: readonly SliceRange[]): Slice {
    return { partition: this.partition, keys: names.map((name) => this.key(name)), ranges }
  }
}

const QUORUM: (typeof ConsistencyLevel)[keyof typeof ConsistencyLevel] = ConsistencyLevel.QUORUM

/** False until a node that has just started has reserved time for its stamps. */
export function canStamp(node: Node): boolean {
  return node.coordinator.shared.stamper.stamp(Buffer.alloc(STAMP_BYTES), 0)
}

export function unstampedCell(key: Buffer, value: string | Buffer | null): Buffer {
  const bytes = Buffer.from(value ?? '')
  const cell = Buffer.alloc(cellBytes(key.length, bytes.length))
  const flags = CellFlag.clientStamp | (value === null ? CellFlag.tombstone : 0)
  writeCell(cell, 0, key, bytes, flags, ValueKind.bytes)
  return cell
}

export function nameOf(cell: Buffer): string {
  return cellKey(cell, 0).toString('latin1', COLOCATED_REST_AT)
}

/** NAME=VALUE, or NAME for a tombstone. */
export function textOf(cell: Buffer | undefined): string | undefined {
  if (cell === undefined) return undefined
  return isTombstone(cell, 0) ? nameOf(cell) : `${nameOf(cell)}=${cellValue(cell, 0)}`
}

function deadlineOf(node: Node): number {
  return node.coordinator.shared.ports.time.refresh() + TIMEOUT_MS
}
