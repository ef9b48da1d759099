import { listKey } from './file-keys'
import { hashAt, sha256 } from './hashes'
import { DIRECT_MAX, hashesPerList } from './layout'
import type { FileRecord } from './records'

/**
 * Collects the hashes of a file's chunks. If there are too many for the file's record, they are
 * stored in lists under keys of their own, and the record holds the hashes of the lists.
 */
export class HashListWriter {
  private pending: Buffer[] = []
  private readonly lists: Buffer[] = []
  private readonly perList: number

  constructor(
    private readonly write: (key: Buffer, list: Buffer) => Promise<void>,
    private readonly upload: Buffer,
    chunkBytes: number,
  ) {
    this.perList = hashesPerList(chunkBytes)
  }

  async add(hash: Buffer): Promise<void> {
    this.pending.push(hash)
    if (this.pending.length === this.perList && this.perList > DIRECT_MAX) await this.flush()
  }

  /** @returns what the file's record holds: the hashes of the chunks, or of their lists. */
  async finish(): Promise<Buffer> {
    if (this.lists.length === 0 && this.pending.length <= DIRECT_MAX) {
      return Buffer.concat(this.pending)
    }
    if (this.pending.length > 0) await this.flush()
    return Buffer.concat(this.lists)
  }

  private async flush(): Promise<void> {
    const list = Buffer.concat(this.pending)
    this.pending = []
    const key = listKey(this.upload, this.lists.length)
    this.lists.push(sha256(list))
    await this.write(key, list)
  }
}

/** Looks up the hashes of a file's chunks. Only the most recently read list is cached. */
export class HashListReader {
  private last: { readonly number: number; readonly list: Promise<Buffer> } | undefined

  constructor(
    private readonly record: FileRecord,
    private readonly chunks: number,
    /** Reads a hash list, and checks it against `hash`. */
    private readonly read: (key: Buffer, hash: Buffer) => Promise<Buffer>,
  ) {}

  async hashOf(chunk: number): Promise<Buffer> {
    const { pieces, upload, chunkBytes } = this.record
    if (this.chunks <= DIRECT_MAX) return hashAt(pieces, chunk)
    const perList = hashesPerList(chunkBytes)
    const number = Math.floor(chunk / perList)
    if (this.last?.number !== number) {
      const list = this.read(listKey(upload, number), hashAt(pieces, number))
      this.last = { number, list }
    }
    return hashAt(await this.last.list, chunk % perList)
  }
}
