/** How an append-only file frames its batches: each has a header that starts with magic bytes. */
export interface BatchFraming<Header extends object> {
  readonly magic: Buffer
  readonly headerBytes: number
  /** Error texts for a file that ends in the middle of a header, or of a batch. */
  readonly shortHeader: string
  readonly shortBatch: string
  /**
   * Decodes the header at `bytes[at]`, which is at `offset` in the file. Does not verify the
   * checksum.
   * @returns the header, or why no batch can begin here.
   */
  decode(bytes: Buffer, at: number, offset: number): Header | string
  /** The size of the batch with its header. */
  sizeOf(header: Header): number
  /** Verifies the whole batch at `bytes[at]`. @returns its fault; undefined if it is intact. */
  verify(bytes: Buffer, at: number, header: Header, seed: number): string | undefined
}

/**
 * The outcome of examining a batch. To avoid an allocation, the value's type tells the cases apart:
 *
 * - an object: the header of an intact batch;
 * - a string: why the batch is damaged;
 * - a number: the caller must first supply this many bytes, from the batch's offset on.
 */
export type BatchCheck<Header extends object> = Header | string | number

const NO_BYTES = Buffer.alloc(0)

/**
 * Finds and verifies the batches of an append-only file, through a window of its bytes. Pure: the
 * caller reads the bytes that `examine` asks for, and passes them to `setWindow`.
 *
 * The caller also decides what to do after damage. The commit log stops, because later writes must
 * not be applied without earlier writes. Hints are independent of each other, so the reader of a
 * hint file continues with `search`.
 */
export class BatchReader<Header extends object> {
  /** The window, and its offset in the file. */
  bytes: Buffer = NO_BYTES
  offset = 0

  /** @param seed The CRC of the file's header. It seeds each batch's checksum. */
  constructor(
    private readonly framing: BatchFraming<Header>,
    private readonly seed: number,
  ) {}

  /** The offset in the file after the window. */
  get end(): number {
    return this.offset + this.bytes.length
  }

  setWindow(offset: number, bytes: Buffer): void {
    this.offset = offset
    this.bytes = bytes
  }

  /** Releases the window's memory. */
  clear(): void {
    this.bytes = NO_BYTES
  }

  holds(offset: number, bytes: number): boolean {
    return offset >= this.offset && offset + bytes <= this.end
  }

  /** Examines the batch at `offset` of a file with `fileBytes` bytes. */
  examine(offset: number, fileBytes: number): BatchCheck<Header> {
    const { framing, bytes } = this
    const left = fileBytes - offset
    if (left < framing.headerBytes) return framing.shortHeader
    if (!this.holds(offset, framing.headerBytes)) return framing.headerBytes
    const at = offset - this.offset
    const header = framing.decode(bytes, at, offset)
    if (typeof header === 'string') return header
    // The size is not verified yet, so check it against the file before asking for that many bytes.
    const size = framing.sizeOf(header)
    if (size > left) return framing.shortBatch
    if (!this.holds(offset, size)) return size
    return framing.verify(bytes, at, header, this.seed) ?? header
  }

  /** Returns the next offset after `damagedAt` where a batch may begin. Check it with `examine`. */
  search(damagedAt: number): number {
    const { magic } = this.framing
    const from = damagedAt + 1
    if (from < this.offset) return from
    const found = this.bytes.indexOf(magic, from - this.offset)
    // The window may end in the middle of the magic bytes.
    return found < 0 ? Math.max(from, this.end - magic.length + 1) : this.offset + found
  }
}
