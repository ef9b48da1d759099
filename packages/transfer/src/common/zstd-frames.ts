/**
 * Splits zstd into its frames, by the headers that RFC 8878 defines. Node's decompressor cannot be
 * given a whole file: it stops after the first frame, and accepts a frame that is cut off, both
 * without an error.
 */
export const MAGIC_BYTES = 4
const FRAME_MAGIC = 0xfd2fb528
/** A skippable frame holds no content. The last four bits of its magic number may be anything. */
const SKIPPABLE_MAGIC = 0x184d2a5
const SKIP_BYTES_MAX = 128 * 1024
const BLOCK_HEADER_BYTES = 3
/** A block of this type has one byte, and its size says how often that byte is repeated. */
const RUN_BLOCK = 1
const CHECKSUM_BYTES = 4

type Take = (length: number) => Promise<Buffer>

export function isZstd(head: Buffer): boolean {
  const magic = head.length < MAGIC_BYTES ? 0 : head.readUInt32LE()
  return magic === FRAME_MAGIC || magic >>> 4 === SKIPPABLE_MAGIC
}

/** Yields the bytes of each frame that has content. Read each frame to its end before the next. */
export async function* zstdFrames(
  chunks: AsyncGenerator<Buffer>,
  damaged: (problem: string) => Error,
): AsyncGenerator<AsyncGenerator<Buffer>> {
  let rest: Buffer = Buffer.alloc(0)
  const has = async (length: number): Promise<boolean> => {
    while (rest.length < length) {
      const next = await chunks.next()
      if (next.done) return false
      rest = Buffer.concat([rest, next.value])
    }
    return true
  }
  const take: Take = async (length) => {
    if (!(await has(length))) throw damaged('unexpected end of file')
    const taken = rest.subarray(0, length)
    rest = rest.subarray(length)
    return taken
  }
  try {
    while (await has(1)) {
      const magic = await take(MAGIC_BYTES)
      if (!isZstd(magic)) throw damaged('other data follows a frame')
      if (magic.readUInt32LE() === FRAME_MAGIC) yield frame(magic, take)
      else await skipFrame(take)
    }
  } finally {
    // Not awaited, because a read from an idle pipe may be pending.
    chunks.return(undefined).catch(() => {})
  }
}

async function* frame(magic: Buffer, take: Take): AsyncGenerator<Buffer> {
  const descriptor = await take(1)
  const flags = descriptor[0]!
  const isSingleSegment = (flags & 0x20) !== 0
  const hasChecksum = (flags & 0x04) !== 0
  const windowBytes = isSingleSegment ? 0 : 1
  const dictionaryIdBytes = [0, 1, 2, 4][flags & 3]!
  const contentSizeBytes = [isSingleSegment ? 1 : 0, 2, 4, 8][flags >> 6]!
  const fields = await take(windowBytes + dictionaryIdBytes + contentSizeBytes)
  yield Buffer.concat([magic, descriptor, fields])
  for (let isLast = false; !isLast; ) {
    const header = await take(BLOCK_HEADER_BYTES)
    const bits = header.readUIntLE(0, BLOCK_HEADER_BYTES)
    isLast = (bits & 1) === 1
    const length = ((bits >> 1) & 3) === RUN_BLOCK ? 1 : bits >> 3
    yield Buffer.concat([header, await take(length)])
  }
  if (hasChecksum) yield await take(CHECKSUM_BYTES)
}

async function skipFrame(take: Take): Promise<void> {
  for (let left = (await take(4)).readUInt32LE(); left > 0; left -= SKIP_BYTES_MAX) {
    await take(Math.min(left, SKIP_BYTES_MAX))
  }
}
