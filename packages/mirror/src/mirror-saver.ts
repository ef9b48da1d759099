import { type Disk, type DiskFile, nextTurn, Sleeper, systemCode } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { MirrorDriver } from './mirror-driver'
import {
  encodeMark,
  type FreshnessMark,
  MARKS_MAX,
  readCopy,
  UnusableFile,
  writeCopy,
} from './mirror-file'
import type { MirrorStore } from './mirror-store'
import type { MirrorPorts } from './ports'

interface FileSettings {
  readonly disk: Disk
  readonly path: string
  readonly subject: string
}

/** The file as this process has last written it. */
interface Saved {
  /** Kept open, so that appends never go to a file that another process put at the same path. */
  readonly file: DiskFile
  readonly digest: Buffer
  readonly version: number
  /** The number of *marks* in the file: records that say how fresh the saved data is. */
  marks: number
  markedMs: number
}

const SAVE_MS = 1_000
const MARK_MS = 10_000
const RETRY_MS = 10_000
/** The pause after a save is at least this many times as long as the save took. */
const PAUSE_FACTOR = 5

/**
 * Loads a mirror from its file, starts the mirror, and keeps the file current. File errors are
 * reported, and never end the mirror.
 */
export class MirrorSaver {
  private saved: Saved | undefined
  private isClosed = false
  private readonly sleeper: Sleeper
  private readonly running: Promise<void>

  constructor(
    private readonly settings: FileSettings,
    private readonly store: MirrorStore,
    private readonly driver: MirrorDriver,
    private readonly ports: MirrorPorts,
    private readonly onProblem: (error: Error) => void = () => {},
  ) {
    this.sleeper = new Sleeper(ports.timers)
    this.running = this.run()
  }

  /** Writes the file a last time. May be called twice. */
  close(): Promise<void> {
    this.isClosed = true
    this.sleeper.wake()
    return this.running
  }

  private async run(): Promise<void> {
    const { clock } = this.ports
    const restored = await this.load()
    if (this.isClosed) return
    this.driver.start(restored)
    let pauseMs = SAVE_MS
    while (!this.isClosed) {
      await this.sleeper.sleep(pauseMs)
      if (this.isClosed) break
      const beganMs = clock.monotonicMs()
      const isSaved = await this.save(MARK_MS)
      const tookMs = clock.monotonicMs() - beganMs
      pauseMs = Math.max(isSaved ? SAVE_MS : RETRY_MS, tookMs * PAUSE_FACTOR)
    }
    await this.save(0)
    await this.release()
  }

  private async load(): Promise<Parameters<MirrorDriver['start']>[0]> {
    const { disk, path, subject } = this.settings
    let file: DiskFile | undefined
    try {
      file = await disk.open(path, 'read')
      const { blocks, mark } = await readCopy(file, subject, this.driver.bytesMax)
      for (let block = blocks.pop(); block !== undefined; block = blocks.pop()) {
        this.driver.restore(block)
        await nextTurn(this.ports.timers)
      }
      const hostMs = this.ports.clock.wallMs()
      // A mark from the future means that the clock was set back, so the data's age is unknown.
      if (hostMs < mark.currentWallMs) return { staleMs: Infinity, wallMs: undefined }
      const wallMs = Number.isNaN(mark.skewMs) ? undefined : hostMs + mark.skewMs
      return { staleMs: hostMs + 1 - mark.currentWallMs, wallMs }
    } catch (error) {
      if (error instanceof UnusableFile)
        this.report('CASSIO_CORRUPT', 'is ignored and will be replaced', error)
      else if (systemCode(error) !== 'ENOENT')
        this.report('CASSIO_STORAGE', 'cannot be read', error)
      return undefined
    } finally {
      await file?.close().catch(() => {})
    }
  }

  /** Rewrites the file if the data has changed, else appends a mark if due. False on failure. */
  private async save(markEveryMs: number): Promise<boolean> {
    const { saved, store } = this
    if (!store.state.isComplete) return true
    try {
      const nowMs = this.ports.clock.monotonicMs()
      if (saved?.version !== store.version || saved.marks >= MARKS_MAX) await this.replace()
      else if (nowMs - saved.markedMs >= markEveryMs) {
        saved.marks += 1
        saved.markedMs = nowMs
        // A mark is not synced: if a crash loses it, the saved data only seems older.
        await saved.file.append([encodeMark(this.mark(), saved.digest)])
      }
      return true
    } catch (error) {
      await this.release()
      const code = systemCode(error) === 'ENOSPC' ? 'CASSIO_DISK_FULL' : 'CASSIO_STORAGE'
      this.report(code, 'cannot be written', error)
      return false
    }
  }

  private async replace(): Promise<void> {
    const { disk, path, subject } = this.settings
    const directory = /^(.*)[/\\]/.exec(path)?.[1] ?? '.'
    const draft = `${path}.new`
    // Strings are immutable, so this array is a consistent snapshot while it is written.
    const cells = [...this.store.cells.values()]
    const { version } = this.store
    const mark = this.mark()
    await this.release()
    await disk.makeDirectory(directory || '/')
    await disk.unlink(draft).catch(() => {})
    const file = await disk.open(draft, 'create')
    try {
      const digest = await writeCopy(file, subject, cells)
      await file.append([encodeMark(mark, digest)])
      await file.sync()
      await disk.rename(draft, path)
      await disk.syncDirectory(directory || '/')
      this.saved = { file, digest, version, marks: 1, markedMs: this.ports.clock.monotonicMs() }
    } catch (error) {
      await file.close().catch(() => {})
      await disk.unlink(draft).catch(() => {})
      throw error
    }
  }

  private mark(): FreshnessMark {
    const hostMs = this.ports.clock.wallMs()
    const staleMs = this.driver.age.of(this.store.state.currentMs)
    return { currentWallMs: hostMs - staleMs, skewMs: (this.driver.wallMs ?? Number.NaN) - hostMs }
  }

  private async release(): Promise<void> {
    const { saved } = this
    this.saved = undefined
    await saved?.file.close().catch(() => {})
  }

  private report(code: CassioError['code'], what: string, cause: unknown): void {
    const message = `the mirror's file ${this.settings.path} ${what}: ${(cause as Error).message}`
    const advice = 'The mirror continues without it, and will write the file when it can.'
    this.onProblem(new CassioError(code, message, { advice }, { cause }))
  }
}
