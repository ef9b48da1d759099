/**
 * Tells a bad sector from other read errors. A disk answers EIO for all of them.
 *
 * 1. A read that fails is repeated page by page, with pauses. A brief error goes unnoticed.
 * 2. After each pass that fails, the data directory must sync and another file must be readable.
 *    Otherwise the disk fails as a whole: the caller gets EIO, and no file counts as damaged.
 * 3. Pages that fail in all passes are unreadable. The read returns filler in their place.
 *
 * Every stored format has checksums, so its reader finds the filler and treats it like a flipped
 * bit. An error would not do: one read covers many blocks, and only a few of them are lost.
 */
import { type DiskFile, type Ports, sleep, systemCode } from '@cassiopeia/env'
import { ForwardingDisk } from './forwarding-disk'

/** The page cache fails a whole page if one of its sectors is bad. */
const PAGE_BYTES = 4096
/** Not zero, because zeros mark the end of a log. */
const FILLER = 0xa5
/** The pause before each pass. There are few passes: a disk may take seconds for a bad sector. */
const PAUSES_MS: readonly number[] = [0, 100, 400, 1_500]
/** A disk that fails reads at random is unlikely to serve this many in each pass. */
const CONTROL_READS = 16
/** Bounds the memory for unreadable pages. A forgotten page is examined again. */
const KNOWN_PAGES_MAX = 65_536

type RereadingPorts = Pick<Ports, 'disk' | 'timers'> & Partial<Pick<Ports, 'logger'>>

/** The part of a read that lies in one page. */
interface Piece {
  readonly bytes: Buffer
  readonly position: number
}

/** A disk on which unreadable sectors look like wrong bytes. Only for files with checksums. */
export class RereadingDisk extends ForwardingDisk {
  /** The pages that were found unreadable, by `pageName`. */
  private readonly known = new Set<string>()
  /** Examines the range of a synchronous read that has failed. Never rejects. */
  examining: Promise<void> | undefined

  /** @param directory Its files show whether the disk still works. */
  constructor(
    private readonly ports: RereadingPorts,
    readonly directory: string,
  ) {
    super(ports.disk)
  }

  open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    const opening = this.disk.open(path, mode)
    return mode === 'read' ? opening.then((file) => new RereadingFile(this, path, file)) : opening
  }

  openSync(path: string): DiskFile {
    return new RereadingFile(this, path, this.disk.openSync(path))
  }

  override readFile(path: string): Promise<Buffer> {
    return this.disk.readFile(path).catch((error: unknown) => {
      throwUnlessEio(error)
      return this.withFile(path, async (file) => {
        const bytes = Buffer.alloc(await file.size())
        // Small files are replaced under the same name, so their pages are not remembered.
        await this.reread(path, file, piecesOf(bytes, 0), error)
        return bytes
      })
    })
  }

  /** Completes a read that has failed with `error`. @returns the pieces that got filler. */
  async recover(path: string, file: DiskFile, read: Piece, error: unknown): Promise<Piece[]> {
    const pieces = piecesOf(read.bytes, read.position)
    const known = pieces.filter((piece) => this.fillIfKnown(path, piece))
    const others = pieces.filter((piece) => !known.includes(piece))
    const found = await this.reread(path, file, others, error)
    if (this.known.size >= KNOWN_PAGES_MAX) this.known.clear()
    for (const piece of found) this.known.add(pageName(path, piece))
    return [...known, ...found]
  }

  /**
   * Like `recover`, but cannot pause. If a page fails again and is not known to be unreadable, this
   * throws EIO and has the range examined for the next read.
   * @returns how many bytes were read.
   */
  recoverSync(path: string, file: DiskFile, { bytes, position }: Piece): number {
    let filled = 0
    try {
      for (const piece of piecesOf(bytes, position)) {
        const isKnown = this.fillIfKnown(path, piece)
        filled += isKnown ? piece.bytes.length : file.readSync(piece.bytes, piece.position)
      }
      return filled
    } catch (error) {
      this.examining ??= this.examine(path, Buffer.alloc(bytes.length), position)
      throw error
    }
  }

  private async examine(path: string, target: Buffer, position: number): Promise<void> {
    const read = (file: DiskFile) => new RereadingFile(this, path, file).read(target, position)
    // The synchronous read has already reported the error.
    await this.withFile(path, read).catch(() => {})
    this.examining = undefined
  }

  private fillIfKnown(path: string, piece: Piece): boolean {
    const isKnown = this.known.has(pageName(path, piece))
    if (isKnown) piece.bytes.fill(FILLER)
    return isKnown
  }

  /** Steps 1 to 3. @returns the unreadable pieces. @throws `error` if the whole disk fails. */
  private async reread(
    path: string,
    file: DiskFile,
    pieces: Piece[],
    error: unknown,
  ): Promise<Piece[]> {
    let left = pieces
    for (const pauseMs of PAUSES_MS) {
      if (pauseMs > 0) await sleep(this.ports.timers, pauseMs)
      const failed: Piece[] = []
      for (const piece of left) {
        await file.read(piece.bytes, piece.position).catch(async (again: unknown) => {
          throwUnlessEio(again)
          // Checking at the first failure spares a dead disk the reads of all other pages.
          if (failed.push(piece) === 1 && !(await this.isDiskWorking(path))) throw error
        })
      }
      left = failed
      if (left.length === 0) return left
    }
    if (!(await this.isDiskWorking(path))) throw error
    for (const { bytes } of left) bytes.fill(FILLER)
    const fields = { path, at: left[0]!.position, pages: left.length }
    this.ports.logger?.error('a file has unreadable sectors; check the disk', fields)
    return left
  }

  /** The sync is needed because the page cache answers reads even when the disk is gone. */
  private async isDiskWorking(suspect: string): Promise<boolean> {
    const { disk, directory } = this
    const names = await disk.syncDirectory(directory).then(
      () => disk.list(directory),
      () => [],
    )
    const byte = Buffer.alloc(1)
    for (const path of names.map((name) => `${directory}/${name}`)) {
      if (path === suspect) continue
      let reads = 0
      await this.withFile(path, async (file) => {
        while (reads < CONTROL_READS && (await file.read(byte, 0)) === 1) reads += 1
      }).catch(() => {})
      // Without any success, this is a folder, an empty file, or a file that is damaged too.
      if (reads > 0) return reads === CONTROL_READS
    }
    return false
  }

  private async withFile<Result>(
    path: string,
    use: (file: DiskFile) => Promise<Result>,
  ): Promise<Result> {
    const file = await this.disk.open(path, 'read')
    try {
      return await use(file)
    } finally {
      await file.close()
    }
  }
}

/** A file that was opened for reading. Writes are passed to its descriptor, and fail there. */
class RereadingFile implements DiskFile {
  hasFilled = false

  constructor(
    private readonly disk: RereadingDisk,
    private readonly path: string,
    private readonly file: DiskFile,
  ) {}

  read(target: Buffer, position: number): Promise<number> {
    return this.file.read(target, position).catch(async (error: unknown) => {
      throwUnlessEio(error)
      const bytes = target.subarray(0, Math.max(0, (await this.size()) - position))
      const filled = await this.disk.recover(this.path, this.file, { bytes, position }, error)
      if (filled.length > 0) this.hasFilled = true
      return bytes.length
    })
  }

  readSync(target: Buffer, position: number): number {
    try {
      return this.file.readSync(target, position)
    } catch (error) {
      throwUnlessEio(error)
      return this.disk.recoverSync(this.path, this.file, { bytes: target, position })
    }
  }

  size(): Promise<number> {
    return this.file.size()
  }

  append(buffers: readonly Buffer[]): Promise<void> {
    return this.file.append(buffers)
  }

  appendSync(buffers: readonly Buffer[]): void {
    this.file.appendSync(buffers)
  }

  preallocate(length: number): Promise<void> {
    return this.file.preallocate(length)
  }

  sync(): Promise<void> {
    return this.file.sync()
  }

  truncate(length: number): Promise<void> {
    return this.file.truncate(length)
  }

  close(): Promise<void> {
    return this.file.close()
  }
}

/** Whether a `read` of this open file has returned filler. */
export function hasUnreadableSector(file: DiskFile): boolean {
  return file instanceof RereadingFile && file.hasFilled
}

function throwUnlessEio(error: unknown): void {
  if (systemCode(error) !== 'EIO') throw error
}

function piecesOf(bytes: Buffer, position: number): Piece[] {
  const pieces: Piece[] = []
  for (let from = 0; from < bytes.length; ) {
    const to = from + PAGE_BYTES - ((position + from) % PAGE_BYTES)
    pieces.push({ bytes: bytes.subarray(from, to), position: position + from })
    from = to
  }
  return pieces
}

function pageName(path: string, { position }: Piece): string {
  return `${Math.floor(position / PAGE_BYTES)} ${path}`
}
