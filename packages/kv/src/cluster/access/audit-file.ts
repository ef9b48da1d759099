import { type Disk, type Logger, parentOf } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

/** The limit for lines that wait for the disk. Further ones are dropped and counted. */
const WAITING_CHARS_MAX = 4 * 1024 * 1024

/**
 * Appends lines to a file. The file is opened for each batch, so logrotate may move it at any time.
 * Requests never wait for the disk: a failing disk loses lines, but fails no request.
 */
export class AuditFile {
  /** How many lines were lost since the last call of `takeDropped`. */
  private dropped = 0
  private lines: string[] = []
  private chars = 0
  private writing: Promise<void> | undefined
  private hasFailed = false

  constructor(
    private readonly path: string,
    private readonly disk: Disk,
    private readonly logger: Logger,
  ) {}

  /** Creates the file and its folder if they are missing. @throws CassioError CASSIO_CONFIG. */
  async open(): Promise<void> {
    const { disk, path } = this
    try {
      const file = await disk.open(path, 'append').catch(async (error) => {
        if (error.code !== 'ENOENT') throw error
        await disk.makeDirectory(parentOf(path))
        return disk.open(path, 'append')
      })
      await file.close()
    } catch (error) {
      const message = `the audit log ${path} cannot be written: ${(error as Error).message}`
      throw new CassioError('CASSIO_CONFIG', message, {}, { cause: error })
    }
  }

  add(line: string): void {
    if (this.chars + line.length > WAITING_CHARS_MAX) {
      this.dropped += 1
      return
    }
    this.lines.push(line)
    this.chars += line.length
    this.writing ??= this.write()
  }

  takeDropped(): number {
    const { dropped } = this
    this.dropped = 0
    return dropped
  }

  /** Resolves when all lines so far are written or lost. */
  async settle(): Promise<void> {
    await this.writing
  }

  private async write(): Promise<void> {
    while (this.lines.length > 0) {
      const { lines } = this
      this.lines = []
      this.chars = 0
      try {
        // A failed write may have left half a line.
        await this.append(`${this.hasFailed ? '\n' : ''}${lines.join('\n')}\n`)
        this.hasFailed = false
      } catch (error) {
        const fields = { path: this.path, reason: (error as Error).message }
        if (!this.hasFailed) this.logger.error('the audit log cannot be written', fields)
        this.hasFailed = true
        this.dropped += lines.length
      }
    }
    this.writing = undefined
  }

  private async append(text: string): Promise<void> {
    const file = await this.disk.open(this.path, 'append')
    try {
      await file.append([Buffer.from(text)])
      await file.sync()
    } finally {
      await file.close()
    }
  }
}
