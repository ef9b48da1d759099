import { damaged } from './errors'
import type { PackEntry } from './manifest'
import { packName, type Stream } from './names'
import type { Repository } from './repository'
import { expand, SALT_BYTES, type Seal } from './seal'

/**
 * A backup stores each stream of data as a sequence of objects, called packs. A pack consists of
 * blocks. Each block is sealed: compressed, and protected against changes (see `Seal`). The last
 * block is an index of the others, so a ranged request can fetch only the wanted partitions.
 *
 * @see docs/internals/formats/backup.md
 */

/** A pack is closed as soon as it reaches this size. */
const PACK_BYTES = 16 * 1024 * 1024
/** One request reads blocks up to this total size. The next range of blocks is prefetched. */
const RANGE_BYTES = 1024 * 1024
/** An index entry has four numbers: a block's sealed and plain size, first and last partition. */
const INDEX_ENTRY_BYTES = 16

export interface Block {
  readonly bytes: Buffer
  readonly firstPartition: number
  readonly lastPartition: number
}

/** An entry of a pack's index. */
export interface BlockEntry extends Omit<Block, 'bytes'> {
  readonly offset: number
  readonly sealedBytes: number
  readonly plainBytes: number
}

interface OpenPack {
  readonly name: string
  readonly salt: Buffer
  readonly seal: Seal
  readonly blocks: Buffer[]
  readonly index: Buffer[]
  bytes: number
  lastPartition: number
}

/** Writes one stream. At most two packs are in memory: one uploads while the next one fills. */
export class PackWriter {
  private readonly packs: PackEntry[] = []
  private open: OpenPack | undefined
  private storing: Promise<void> = Promise.resolve()

  constructor(
    private readonly repository: Repository,
    private readonly point: string,
    private readonly stream: Stream,
    private readonly packBytes = PACK_BYTES,
  ) {}

  async add({ bytes, firstPartition, lastPartition }: Block): Promise<void> {
    this.open ??= this.begin()
    const pack = this.open
    const sealed = pack.seal.close(bytes, pack.bytes)
    const entry = Buffer.allocUnsafe(INDEX_ENTRY_BYTES)
    entry.writeUInt32BE(sealed.length, 0)
    entry.writeUInt32BE(bytes.length, 4)
    entry.writeUInt32BE(firstPartition, 8)
    entry.writeUInt32BE(lastPartition, 12)
    pack.blocks.push(sealed)
    pack.index.push(entry)
    pack.bytes += sealed.length
    pack.lastPartition = lastPartition
    if (pack.bytes >= this.packBytes) await this.store(pack)
  }

  /** Resolves once all packs are stored, and have been read back to verify them. */
  async finish(): Promise<PackEntry[]> {
    if (this.open !== undefined) await this.store(this.open)
    await this.storing
    return this.packs
  }

  /** Waits until no request is running. It never rejects. */
  async settle(): Promise<void> {
    await this.storing.catch(() => {})
  }

  private begin(): OpenPack {
    const name = packName(this.point, this.stream, this.packs.length)
    const salt = this.repository.random.bytes(SALT_BYTES)
    const seal = this.repository.sealOf(name, salt)
    return { name, salt, seal, blocks: [], index: [], bytes: 0, lastPartition: 0 }
  }

  private async store(pack: OpenPack): Promise<void> {
    const { name, salt, seal, blocks, index, bytes: indexAt, lastPartition } = pack
    this.open = undefined
    await this.storing
    const object = Buffer.concat([...blocks, seal.close(Buffer.concat(index), indexAt)])
    this.packs.push({ salt, bytes: object.length, indexAt, lastPartition })
    this.storing = this.repository.write(name, object)
    // The error is thrown when the next pack is stored, or by `finish`.
    this.storing.catch(() => {})
  }
}

/** Reads one pack. Its methods throw CASSIO_CORRUPT if the bytes differ from those written. */
class PackReader {
  private readonly seal: Seal

  constructor(
    private readonly repository: Repository,
    readonly name: string,
    readonly entry: PackEntry,
  ) {
    this.seal = repository.sealOf(name, entry.salt)
  }

  async index(): Promise<BlockEntry[]> {
    const { bytes, indexAt } = this.entry
    // Ask for one extra byte, to detect an object that has grown.
    const range = { offset: indexAt, length: bytes - indexAt + 1 }
    const opened = await this.repository.read(this.name, range, (read) => this.open(read, indexAt))
    return decodeIndex(expand(opened, this.name), indexAt, this.name)
  }

  /** @param entries Consecutive entries of the index. */
  async *blocks(entries: readonly BlockEntry[]): AsyncGenerator<Block, void> {
    const ranges = inRanges(entries)
    let ahead = ranges[0] && this.readRange(ranges[0])
    for (const [i, range] of ranges.entries()) {
      const opened = await ahead!
      ahead = ranges[i + 1] && this.readRange(ranges[i + 1]!)
      // The next iteration throws the error, if the caller gets that far.
      ahead?.catch(() => {})
      for (const [j, { firstPartition, lastPartition }] of range.entries()) {
        yield { bytes: expand(opened[j]!, this.name), firstPartition, lastPartition }
      }
    }
  }

  private readRange(entries: readonly BlockEntry[]): Promise<Buffer[]> {
    const { offset } = entries[0]!
    const length = entries.reduce((sum, { sealedBytes }) => sum + sealedBytes, 0)
    return this.repository.read(this.name, { offset, length }, (read) =>
      entries.map((entry) => {
        const from = entry.offset - offset
        return this.open(read.subarray(from, from + entry.sealedBytes), entry.offset)
      }),
    )
  }

  private open(block: Buffer, offset: number): Buffer {
    const opened = this.seal.open(block, offset)
    if (opened === undefined) throw damaged(this.name, 'was changed, cut off or swapped')
    return opened
  }
}

export function packReaders(
  repository: Repository,
  point: string,
  stream: Stream,
  packs: readonly PackEntry[],
): PackReader[] {
  return packs.map((pack, i) => new PackReader(repository, packName(point, stream, i), pack))
}

/** Reads the blocks of a stream that have partitions from `from` up to, but not including, `to`. */
export async function* readStream(
  packs: readonly PackReader[],
  from = 0,
  to = Infinity,
): AsyncGenerator<Block, void> {
  for (const pack of packs) {
    if (pack.entry.lastPartition < from) continue
    const index = await pack.index()
    yield* pack.blocks(
      index.filter((each) => each.lastPartition >= from && each.firstPartition < to),
    )
    if (pack.entry.lastPartition >= to) return
  }
}

/** Pure. @throws CassioError CASSIO_CORRUPT unless the blocks fill the pack up to `indexAt`. */
export function decodeIndex(bytes: Buffer, indexAt: number, name: string): BlockEntry[] {
  const entries: BlockEntry[] = []
  let offset = 0
  for (let at = 0; at + INDEX_ENTRY_BYTES <= bytes.length; at += INDEX_ENTRY_BYTES) {
    const [sealedBytes, plainBytes, firstPartition, lastPartition] = [0, 4, 8, 12].map((field) =>
      bytes.readUInt32BE(at + field),
    ) as [number, number, number, number]
    const lowest = entries.at(-1)?.lastPartition ?? 0
    if (firstPartition < lowest || lastPartition < firstPartition) break
    entries.push({ offset, sealedBytes, plainBytes, firstPartition, lastPartition })
    offset += sealedBytes
  }
  if (offset === indexAt && entries.length * INDEX_ENTRY_BYTES === bytes.length) return entries
  throw damaged(name, 'has an index that does not fit its blocks')
}

function inRanges(entries: readonly BlockEntry[]): BlockEntry[][] {
  const ranges: BlockEntry[][] = []
  for (const entry of entries) {
    const last = ranges.at(-1)
    const end = entry.offset + entry.sealedBytes
    if (last !== undefined && end - last[0]!.offset <= RANGE_BYTES) last.push(entry)
    else ranges.push([entry])
  }
  return ranges
}
