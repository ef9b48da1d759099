import { messageOf, type Ports, type Timer } from '@cassiopeia/env'
import { type CassioError, pack, unpack } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from './record-file'
import { type Watermark, Watermarks } from './watermarks'

/** The name of the file in a store's directory. */
export const WATERMARK_FILE = 'watermarks'
/** The pause between two writes of the file. A crash forgets at most this much progress. */
const PAUSE_MS = 1_000

type WatermarkPorts = Pick<Ports, 'disk' | 'timers' | 'logger'>

/**
 * Stores the watermarks of a store that has no node to do that. The file is written in the
 * background: at the first change, then once a second while changes go on, and at `close`. No write
 * of the store waits for it, because an outdated watermark is still a true lower bound.
 *
 * @see docs/internals/formats/record-file.md
 */
export class WatermarkFile {
  readonly watermarks: Watermarks
  private readonly path: string
  private stored: Buffer
  private writing: Promise<void> | undefined
  private pause: Timer | undefined
  private isHalted = false

  constructor(
    directory: string,
    private readonly ports: WatermarkPorts,
  ) {
    this.path = `${directory}/${WATERMARK_FILE}`
    this.watermarks = new Watermarks(directory, new Map(), () => this.writeSoon())
    this.stored = this.encode()
  }

  /** Call it under the directory's lock. A missing or damaged file gives no watermarks. */
  async read(): Promise<void> {
    const { disk, logger } = this.ports
    const payload = await readRecord(disk, this.path).catch((error: CassioError) => {
      if (error.code !== 'CASSIO_CORRUPT') throw error
      logger.warn('damaged watermarks are ignored', { path: this.path })
      return undefined
    })
    if (payload === undefined) return
    const { files } = unpack(payload) as { files: [string, Watermark][] }
    for (const [name, watermark] of files) this.watermarks.byName.set(name, watermark)
    this.stored = payload
  }

  /** Returns the file's payload for the present watermarks. */
  encode(): Buffer {
    return pack({ files: [...this.watermarks.byName] })
  }

  /** Begins no more writes. A store that has failed may have lost its lock. */
  halt(): void {
    this.isHalted = true
    this.pause?.cancel()
  }

  /** Stores the last watermarks, unless `halt` was called. Never rejects. */
  async close(): Promise<void> {
    const wasHalted = this.isHalted
    this.halt()
    await this.writing
    if (!wasHalted) await this.write(this.encode())
  }

  private writeSoon(): void {
    if (this.writing !== undefined || this.isHalted) return
    const payload = this.encode()
    if (payload.equals(this.stored)) return
    this.writing = this.write(payload).then(() => {
      if (this.isHalted) return
      this.pause = this.ports.timers.after(PAUSE_MS, () => {
        this.writing = undefined
        this.writeSoon()
      })
      this.pause.unref?.()
    })
  }

  private async write(payload: Buffer): Promise<void> {
    if (payload.equals(this.stored)) return
    try {
      await writeRecord(this.ports.disk, this.path, payload)
      this.stored = payload
    } catch (error) {
      // The next write tries again. The store itself reports a full or failing disk.
      this.ports.logger.debug('watermarks not stored', { error: messageOf(error) })
    }
  }
}
