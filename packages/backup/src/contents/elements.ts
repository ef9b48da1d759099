import { BoundedMap } from '@cassiopeia/protocol'
import type { Extent, Scratch, ScratchFile } from '../cells/scratch'

/** Elements are stored in blocks, each closed once it has this size. A lookup reads one block. */
const BLOCK_BYTES = 32 * 1024
/** Bounds both the blocks that stay in memory and the cache of recently read blocks. */
const MEMORY_BYTES = 16 * 1024 * 1024
/** An element begins with two lengths: of its name (2 bytes) and of its value (4 bytes). */
const LENGTHS_BYTES = 6

export interface Element {
  readonly name: Buffer
  readonly value: Buffer
}

/** The names from `lower` (inclusive) to `upper` (exclusive). */
export interface NameRange {
  readonly lower: Buffer
  readonly upper: Buffer
  readonly isReverse?: boolean | undefined
}

interface Block {
  readonly firstName: Buffer
  readonly place: Buffer | Extent
}

/**
 * The elements of one large collection, sorted by name, for random access. Lists, sorted sets and
 * streams are trees whose nodes are read by name, so one pass over the cells cannot decode them.
 * Blocks beyond the memory limit go to a scratch file; only their first names stay in memory.
 */
export class Elements {
  private readonly blocks: Block[] = []
  private pending: Element[] = []
  private pendingBytes = 0
  private bytes = 0
  private file: ScratchFile | undefined
  private readonly opened: BoundedMap<OpenBlock, Block>

  constructor(
    private readonly scratch: Scratch,
    private readonly memoryBytes: number = MEMORY_BYTES,
  ) {
    this.opened = new BoundedMap({
      weightMax: memoryBytes,
      weigh: ({ bytes }) => bytes.length,
      keepsOne: true,
    })
  }

  /**
   * Adds an element, whose name must sort after all earlier ones.
   * @returns whether `flush` is due.
   */
  add(element: Element): boolean {
    this.pending.push(element)
    this.pendingBytes += LENGTHS_BYTES + element.name.length + element.value.length
    return this.pendingBytes >= BLOCK_BYTES
  }

  /** Copies the added elements into a block. Also call it after the last `add`. */
  async flush(): Promise<void> {
    const { pending, pendingBytes } = this
    if (pending.length === 0) return
    this.pending = []
    this.pendingBytes = 0
    let place: Buffer | Extent = encodeBlock(pending, pendingBytes)
    this.bytes += pendingBytes
    if (this.bytes > this.memoryBytes) {
      this.file ??= await this.scratch.create()
      place = await this.file.append(place)
    }
    this.blocks.push({ firstName: Buffer.from(pending[0]!.name), place })
  }

  get(name: Buffer): Buffer | undefined {
    const block = this.open(this.blockOf(name))
    const found = block?.at(block.countBelow(name))
    return found?.name.equals(name) ? found.value : undefined
  }

  *within({ lower, upper, isReverse = false }: NameRange): Generator<Element, void> {
    const step = isReverse ? -1 : 1
    for (let number = this.blockOf(isReverse ? upper : lower); ; number += step) {
      const block = this.open(number)
      if (block === undefined) return
      const [from, to] = [block.countBelow(lower), block.countBelow(upper)]
      for (let i = 0; i < to - from; i += 1) yield block.at(isReverse ? to - 1 - i : from + i)!
      if (isReverse ? from > 0 : to < block.count) return
    }
  }

  async close(): Promise<void> {
    await this.file?.close()
  }

  /** Returns the last block that begins at or below the name, or else the first one. */
  private blockOf(name: Buffer): number {
    const { blocks } = this
    return Math.max(
      0,
      countWhile(blocks.length, (i) => blocks[i]!.firstName.compare(name) <= 0) - 1,
    )
  }

  private open(number: number): OpenBlock | undefined {
    const block = this.blocks[number]
    const known = block && this.opened.get(block)
    if (block === undefined || known !== undefined) return known
    const { place } = block
    const open = new OpenBlock(Buffer.isBuffer(place) ? place : this.file!.read(place))
    this.opened.set(block, open)
    return open
  }
}

class OpenBlock {
  private readonly offsets: number[] = []

  constructor(readonly bytes: Buffer) {
    for (let at = 0; at < bytes.length; ) {
      this.offsets.push(at)
      at += LENGTHS_BYTES + bytes.readUInt16BE(at) + bytes.readUInt32BE(at + 2)
    }
  }

  get count(): number {
    return this.offsets.length
  }

  at(index: number): Element | undefined {
    const { bytes, offsets } = this
    const at = offsets[index]
    if (at === undefined) return undefined
    const valueAt = at + LENGTHS_BYTES + bytes.readUInt16BE(at)
    const name = bytes.subarray(at + LENGTHS_BYTES, valueAt)
    return { name, value: bytes.subarray(valueAt, offsets[index + 1]) }
  }

  countBelow(name: Buffer): number {
    const { bytes, offsets } = this
    return countWhile(offsets.length, (i) => {
      const from = offsets[i]! + LENGTHS_BYTES
      return name.compare(bytes, from, from + bytes.readUInt16BE(offsets[i]!)) > 0
    })
  }
}

function encodeBlock(elements: readonly Element[], bytes: number): Buffer {
  const block = Buffer.allocUnsafe(bytes)
  let at = 0
  for (const { name, value } of elements) {
    at = block.writeUInt32BE(value.length, block.writeUInt16BE(name.length, at))
    block.set(name, at)
    block.set(value, at + name.length)
    at += name.length + value.length
  }
  return block
}

/** A binary search: returns the first index for which `holds` is false. */
function countWhile(length: number, holds: (index: number) => boolean): number {
  let [low, high] = [0, length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (holds(middle)) low = middle + 1
    else high = middle
  }
  return low
}
