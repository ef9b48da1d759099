import {
  CELL_STAMP_AT,
  CellFlag,
  type ConsistencyCode,
  ConsistencyLevel,
  cellBytes,
  cellExpiryMs,
  cellKey,
  cellValue,
  collectionSizeOf,
  DataType,
  HEADER_KIND,
  HeaderField,
  itemsWidthFor,
  omittedValue,
  type SerialAnswer,
  STAMP_BYTES,
  setCellExpiryMs,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { AssembledValues } from './assembled-values'
import type { AssemblyQueue } from './assembly-queue'
import type { FoundValue } from './key-operation'
import type { KeyService } from './key-service'
import type { RequestBudget } from './request-budget'

/** A consistency level, or a read that also sees atomic operations in progress. */
export type ReadLevel = ConsistencyCode | 'SERIAL'

/**
 * An *assembly* reads a large collection's elements into one value. Assemblies in progress may take
 * this share of the memory budget for answers, unless a single assembly needs more. The cache of
 * assembled values has a separate budget of the same size.
 */
export const ASSEMBLY_SHARE: number = 1 / 8
/** During assembly, an element takes twice its size plus about this much memory. */
const ELEMENT_BYTES = 200
/** An assembly that needs at most this much memory is quick, and skips the `AssemblyQueue`. */
const QUICK_BYTES_MAX = 256 * 1024

export interface CollectionReaderParts {
  readonly keys: Pick<
    KeyService,
    'read' | 'readLatest' | 'readInPlace' | 'update' | 'forms' | 'deadlineMs'
  >
  /** The limit for an assembled value. */
  readonly bytesMax: number
  readonly budget: RequestBudget
  readonly assemblyQueue: AssemblyQueue<FoundValue | undefined>
  /** The cache of assembled values. Undefined if it is switched off. */
  readonly kept: AssembledValues | undefined
}

/** The read of a collection's elements, after a first read has found its header. */
interface SecondRead {
  readonly key: Buffer
  readonly header: FoundValue
  readonly level: ReadLevel
  /** Whether the result must be of the same version as `header`. */
  readonly isExact: boolean
}

/**
 * Reads keys for callers that want one value: the SDK, HTTP, watches and SQL. A large collection is
 * stored as a header plus a cell per element, but these callers never see the header. They get the
 * elements assembled into one value or, if that would be too large, the type and size
 * (`omittedValue`).
 *
 * A first read finds the header, which shows whether the collection can fit and how much memory it
 * needs. A second read gets header and elements together, so value and stamp are of one version,
 * possibly a later one. Long reads take turns: see `AssemblyQueue`.
 */
export class CollectionReader {
  constructor(private readonly parts: CollectionReaderParts) {}

  /** Like `KeyService.read`. @throws CassioError like all reads. */
  async read(key: Buffer, level: ReadLevel, deadlineMs?: number): Promise<FoundValue | undefined> {
    const found =
      level === 'SERIAL'
        ? await this.parts.keys.readLatest(key, deadlineMs)
        : await this.parts.keys.read(key, level, deadlineMs)
    return found?.kind === HEADER_KIND ? this.assemble(key, found, level, deadlineMs) : found
  }

  /**
   * Returns the value of a key in which a read has found a header.
   * @returns undefined if the key was deleted since.
   * @throws CassioError like all reads.
   */
  async assemble(
    key: Buffer,
    header: FoundValue,
    level: ReadLevel,
    deadlineMs: number = this.parts.keys.deadlineMs(),
  ): Promise<FoundValue | undefined> {
    if (this.isTooLarge(header.bytes)) return omitted(header)
    return this.readInTurn({ key, header, level, isExact: false }, deadlineMs)
  }

  /**
   * Returns the assembled cell of exactly the version that `cell` has.
   * @param cell Has at least the fixed part of a header.
   * @returns undefined if the key has another version by now. No element is read then.
   * @throws CassioError like all reads.
   */
  async assembleVersion(
    cell: Buffer,
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<Buffer | undefined> {
    const key = cellKey(cell, 0)
    const read = { key, header: headerIn(cell, 0), level, isExact: true }
    const found = await this.readInTurn(read, deadlineMs)
    return found && cellOf(key, found)
  }

  /**
   * Runs an atomic operation, and replaces a header in its answer by the assembled value. That
   * value may be newer than the header. This is safe, because an operation that returns a header
   * has changed nothing, and would give the same answer for any later value of the key. @param run
   * Carries out the operation. It is called again if the key was deleted meanwhile.
   */
  async answer(
    key: Buffer,
    run: () => Promise<SerialAnswer>,
    deadlineMs: number,
  ): Promise<SerialAnswer> {
    for (;;) {
      const answer = await run()
      if (answer.found?.kind !== HEADER_KIND) return answer
      const header = { ...answer.found, stamp: Buffer.from(answer.stamp!, 'hex') }
      const value = await this.assemble(key, header, 'SERIAL', deadlineMs)
      if (value === undefined) continue
      const { stamp, ...found } = value
      return { ...answer, found, stamp: stamp.toString('hex') }
    }
  }

  /** Returns a copy of what an operation has found, with a value in place of a header. */
  valueOf(found: FoundValue): FoundValue {
    const { kind, bytes, expiryMs, stamp } = found
    if (kind !== HEADER_KIND) return { kind, bytes: Buffer.from(bytes), expiryMs, stamp }
    if (this.isTooLarge(bytes)) return omitted(found)
    const collection = found.open!()
    const form = this.parts.keys.forms(collection.type)!
    // The size in the header leaves out a stream's consumer groups, so the read needs its own
    // limit. That limit is twice `bytesMax`, because `page` counts bytes only roughly.
    const limits = { count: Number.POSITIVE_INFINITY, bytes: 2 * this.parts.bytesMax }
    const page = collection.scan(['whole'], () => form.page(collection, undefined, limits))
    const value = page.next === undefined ? page.value : undefined
    if (value === undefined || value.length > this.parts.bytesMax) return omitted(found)
    return { kind: ValueKind.dataType, bytes: value, expiryMs, stamp }
  }

  /** Whether a header alone shows that its collection exceeds the limit of a value. */
  isTooLarge(header: Buffer): boolean {
    const { type, count, bytes } = collectionSizeOf(header)
    const items = type === DataType.hash ? 2 * count : count
    return bytes + items * itemsWidthFor(bytes) > this.parts.bytesMax
  }

  /** Lets queued reads continue without resting, because the node is stopping. */
  close(): void {
    this.parts.assemblyQueue.close()
  }

  private async readInTurn(read: SecondRead, deadlineMs: number): Promise<FoundValue | undefined> {
    const { kept, assemblyQueue } = this.parts
    const { key, header, level, isExact } = read
    let known = kept?.get(key, header.stamp)
    if (known !== undefined) return known
    if (memoryBytesOf(header) <= QUICK_BYTES_MAX) return this.readWithinBudget(read, deadlineMs)
    // The assembly that is running may be of this version.
    await assemblyQueue.running(key)
    known = kept?.get(key, header.stamp)
    if (known !== undefined) return known
    const shared = await assemblyQueue.take(key, {
      name: isExact ? `${level} ${header.stamp.toString('hex')}` : String(level),
      deadlineMs,
      run: (untilMs) => this.readWithinBudget(read, untilMs),
      // A watch (`isExact`) reads again after each change, so its key always counts as busy.
      isBusy: (value) => isExact || value?.stamp.equals(header.stamp) !== true,
    })
    return shared && { ...shared, bytes: Buffer.from(shared.bytes) }
  }

  /** Reads as soon as there is memory for the size that the header shows. */
  private async readWithinBudget(
    read: SecondRead,
    deadlineMs: number,
  ): Promise<FoundValue | undefined> {
    const { budget, kept } = this.parts
    const { key, header, level } = read
    const memoryBytes = memoryBytesOf(header)
    await budget.enter(memoryBytes, deadlineMs)
    try {
      const value = await this.readAgain(read, deadlineMs)
      // A read at the consistency level ONE is not cached: it may have stale elements. Nor is a
      // later version than the header's: it may be an intermediate state within a Paxos round.
      const isOne = level === ConsistencyLevel.ONE || level === ConsistencyLevel.LOCAL_ONE
      if (!isOne && value?.stamp.equals(header.stamp)) kept?.set(key, value)
      return value
    } finally {
      budget.give(memoryBytes)
    }
  }

  private readAgain(
    { key, header, level, isExact }: SecondRead,
    deadlineMs: number,
  ): Promise<FoundValue | undefined> {
    const { keys, kept } = this.parts
    const use = (found: FoundValue | undefined) => {
      if (found === undefined || (isExact && !found.stamp.equals(header.stamp))) return undefined
      // Another read may have assembled it while this one waited.
      return kept?.get(key, found.stamp) ?? this.valueOf(found)
    }
    if (level !== 'SERIAL') {
      return keys.readInPlace(key, level, use, (value) => value?.bytes.length ?? 0, deadlineMs)
    }
    return keys.update(key, (found) => ({ reply: use(found) }), { mayBeIdle: true, deadlineMs })
  }
}

function memoryBytesOf(header: FoundValue): number {
  const { count, bytes } = collectionSizeOf(header.bytes)
  return 2 * bytes + count * ELEMENT_BYTES
}

/** Returns the placeholder for a collection that is too large: its type and size. */
function omitted({ bytes, expiryMs, stamp }: FoundValue): FoundValue {
  return { kind: ValueKind.dataType, bytes: omittedValue(collectionSizeOf(bytes)), expiryMs, stamp }
}

/** Returns a copy of the fixed part of the header in a cell. */
export function headerIn(cell: Buffer, at: number): FoundValue {
  return {
    kind: HEADER_KIND,
    bytes: Buffer.from(cellValue(cell, at).subarray(0, HeaderField.summary)),
    expiryMs: cellExpiryMs(cell, at),
    stamp: Buffer.from(cell.subarray(at + CELL_STAMP_AT, at + CELL_STAMP_AT + STAMP_BYTES)),
  }
}

/** Returns the cell that a plain write of this version would have left. */
export function cellOf(key: Buffer, { bytes, kind, expiryMs, stamp }: FoundValue): Buffer {
  const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
  writeCell(cell, 0, key, bytes, expiryMs > 0 ? CellFlag.expires : 0, kind)
  setCellExpiryMs(cell, 0, expiryMs)
  stamp.copy(cell, CELL_STAMP_AT)
  return cell
}
