import { isSameScheme, type Scheme } from './scheme'

/**
 * The replicas of one partition, if they differ from the placement table. Nodes are given by seat:
 * their index in `ClusterMap.seats`.
 */
export interface ReplicaRow {
  /** The seats of the nodes that hold the partition now. */
  readonly holders: readonly number[]
  /**
   * The replication factor from which the holders' quorums are computed. With `scheme`, it counts
   * only the replicas in the home datacenters, which decide on QUORUM.
   */
  readonly factor: number
  /** The replicas by datacenter, for computing quorums. If absent, datacenters are ignored. */
  readonly scheme?: Scheme | undefined
  /** The step to the next set of holders. It adds a node, removes one, or both. */
  readonly move?: RowMove
}

/** One step in the move of a partition from its present holders to the next ones. */
export interface RowMove {
  /**
   * 'copying': the joining node gets all writes, but its answers do not count. 'joining': a request
   * must meet its consistency level among the present holders and also among the next ones.
   */
  readonly stage: 'copying' | 'joining'
  /** The seat of the node that joins; -1 for none. */
  readonly joiner: number
  /** The seat of the node that leaves; -1 for none. */
  readonly leaver: number
  /** The `ReplicaRow.factor` of the next set of holders. */
  readonly factor: number
  /** The `ReplicaRow.scheme` of the next set of holders. */
  readonly scheme?: Scheme | undefined
}

/** Collects the distinct schemes of rows, so that an encoded row can refer to one by number. */
export class SchemeList {
  readonly schemes: Scheme[] = []

  /** Returns the row's factor, or `SCHEME_CODE_MIN` + *i* if the row has scheme *i* of the list. */
  codeOf({ factor, scheme }: Pick<ReplicaRow, 'factor' | 'scheme'>): number {
    if (scheme === undefined) return factor
    const known = this.schemes.findIndex((each) => isSameScheme(each, scheme))
    return SCHEME_CODE_MIN + (known < 0 ? this.schemes.push(scheme) - 1 : known)
  }
}

/** Higher than any valid factor, so that an earlier release refuses a row with a scheme. */
export const SCHEME_CODE_MIN = 256

/** A stage is encoded as its index in this list. */
export const MOVE_STAGES = ['copying', 'joining'] as const
/** The most bytes that an encoded row takes, not counting its holders. */
const ROW_BYTES_MAX = 32
const HOLDER_BYTES_MAX = 5

/**
 * Encodes the rows of a cluster map as MessagePack: an array of [partition, factor, holders], with
 * [stage, joiner, leaver, factor] as a fourth element during a move. It is written by hand because
 * `pack` takes five times as long, and during moves each map change encodes thousands of rows.
 */
export function packRows(rows: ReadonlyMap<number, ReplicaRow>, list = new SchemeList()): Buffer {
  let size = HOLDER_BYTES_MAX
  for (const { holders } of rows.values()) size += ROW_BYTES_MAX + holders.length * HOLDER_BYTES_MAX
  const bytes = Buffer.allocUnsafe(size)
  let at = writeArrayHead(bytes, 0, rows.size)
  for (const [partition, row] of rows) {
    const { holders, move } = row
    at = writeArrayHead(bytes, at, move === undefined ? 3 : 4)
    at = writeWhole(bytes, at, partition)
    at = writeWhole(bytes, at, list.codeOf(row))
    at = writeArrayHead(bytes, at, holders.length)
    for (const seat of holders) at = writeWhole(bytes, at, seat)
    if (move === undefined) continue
    at = writeArrayHead(bytes, at, 4)
    at = writeWhole(bytes, at, MOVE_STAGES.indexOf(move.stage))
    at = writeWhole(bytes, at, move.joiner)
    at = writeWhole(bytes, at, move.leaver)
    at = writeWhole(bytes, at, list.codeOf(move))
  }
  return bytes.subarray(0, at)
}

function writeArrayHead(bytes: Buffer, at: number, length: number): number {
  if (length < 16) return bytes.writeUInt8(0x90 | length, at)
  if (length < 2 ** 16) return bytes.writeUInt16BE(length, bytes.writeUInt8(0xdc, at))
  return bytes.writeUInt32BE(length, bytes.writeUInt8(0xdd, at))
}

/** @param value A whole number from -1 to 2^32 - 1. */
function writeWhole(bytes: Buffer, at: number, value: number): number {
  if (value < 2 ** 7) {
    bytes[at] = value & 0xff
    return at + 1
  }
  if (value < 2 ** 8) return bytes.writeUInt8(value, bytes.writeUInt8(0xcc, at))
  if (value < 2 ** 16) return bytes.writeUInt16BE(value, bytes.writeUInt8(0xcd, at))
  return bytes.writeUInt32BE(value, bytes.writeUInt8(0xce, at))
}
