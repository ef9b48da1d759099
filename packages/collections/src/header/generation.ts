import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  COLOCATED_REST_AT,
  colocatedKey,
  STAMP_BYTES,
  type StoredValue,
  ValueKind,
  writeCell,
  writeHex,
  writeLatin1,
} from '@cassiopeia/protocol'
import type { ElementChange } from './change-list'

/** Where a collection element's name begins in the key of its cell. */
export const ELEMENT_NAME_AT: number = COLOCATED_REST_AT + STAMP_BYTES

const NOTHING = Buffer.alloc(0)
const FIRST_CELL = '\0'

/**
 * A generation consists of the cells of one large collection, from when the collection became large
 * until its key is deleted or overwritten. Each cell's key consists of a token, which selects the
 * partition, the generation's id, and the element's name. So all cells are in the same partition.
 *
 * The **first cell** has the name 0. Its value is the collection's key, so that a sweep can check
 * whether that key still refers to the generation, and remove the generation if not. The first cell
 * is created before any other cell is written, and changed only by atomic operations.
 */
export class Generation {
  private start: Buffer | undefined

  /**
   * @param id 16 bytes as latin1: the time at which the collection became large, then random bytes.
   * @param keyspaceId The keyspace of the collection's key. The collection's header does not store
   * it, because a header never moves to another keyspace.
   */
  constructor(
    readonly token: number,
    readonly id: string,
    readonly keyspaceId: number = 0,
  ) {}

  /** The prefix of all keys of this generation. */
  get prefix(): Buffer {
    this.start ??= colocatedKey(this.token, Buffer.from(this.id, 'latin1'), this.keyspaceId)
    return this.start
  }

  get firstCellKey(): Buffer {
    return this.keyOf(FIRST_CELL)
  }

  /** @param name As latin1. */
  keyOf(name: string): Buffer {
    const key = Buffer.allocUnsafe(ELEMENT_NAME_AT + name.length)
    key.set(this.prefix)
    writeLatin1(key, ELEMENT_NAME_AT, name)
    return key
  }

  /** Encodes a change as an ordinary cell that carries the change's own stamp. */
  cellOf({ name, value, stamp }: ElementChange): Buffer {
    const bytes = value ?? NOTHING
    const cell = Buffer.allocUnsafe(cellBytesOf(name, bytes))
    const flags = CellFlag.clientStamp | (value === undefined ? CellFlag.tombstone : 0)
    writeCell(cell, 0, this.keyOf(name), bytes, flags, ValueKind.bytes)
    writeHex(cell, CELL_STAMP_AT, stamp)
    return cell
  }

  /** Encodes the first cell. Use this only while no other operation can know of the generation. */
  newFirstCell(key: Buffer): Buffer {
    const stamp = Buffer.from(this.id, 'latin1').toString('hex')
    return this.cellOf({ name: FIRST_CELL, value: key, stamp })
  }
}

/** Returns the value that the first cell holds for the user's key `key`. */
export function firstCellValue(key: Buffer): StoredValue {
  return { kind: ValueKind.bytes, bytes: Buffer.from(key), expiryMs: 0 }
}

export function cellBytesOf(name: string, value: Buffer | undefined): number {
  return CELL_HEADER_BYTES + ELEMENT_NAME_AT + name.length + (value?.length ?? 0)
}
