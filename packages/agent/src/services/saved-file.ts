import { type Disk, type Logger, parentOf } from '@cassiopeia/env'

export interface SavedFilePorts {
  readonly disk: Disk
  readonly logger: Logger
}

/** A JSON file that is replaced atomically. Saves during a write are combined into one write. */
export class SavedFile {
  /** Resolves when all `save` calls so far have been written. It never rejects. */
  written: Promise<void> = Promise.resolve()
  private isQueued = false

  /**
   * @param path Undefined: nothing is saved.
   * @param what Names the contents in a warning.
   */
  constructor(
    private readonly ports: SavedFilePorts,
    private readonly path: string | undefined,
    private readonly what: string,
    private readonly contents: () => object,
  ) {}

  save(): Promise<void> {
    const { path } = this
    if (path === undefined || this.isQueued) return this.written
    this.isQueued = true
    this.written = this.written
      .then(() => this.write(path))
      .catch(({ message }: Error) =>
        this.ports.logger.warn(`${this.what} will not survive a restart`, { path, message }),
      )
    return this.written
  }

  private async write(path: string): Promise<void> {
    const { disk } = this.ports
    this.isQueued = false
    const bytes = Buffer.from(JSON.stringify(this.contents()))
    await disk.unlink(`${path}.new`).catch(() => {})
    const file = await disk.open(`${path}.new`, 'create')
    try {
      await file.append([bytes])
      await file.sync()
    } finally {
      await file.close()
    }
    await disk.rename(`${path}.new`, path)
    await disk.syncDirectory(parentOf(path))
  }
}
