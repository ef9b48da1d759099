import { type ConfigFiles, type Disk, type FileFacts, unlessMissing } from '@cassiopeia/env'
import { CassioError, isObject } from '@cassiopeia/protocol'
import type { Reading, Source } from './data'
import type { FileSettings } from './settings'
import type { Verdict } from './verdict'

/** What a file was rendered from: the fingerprint of the template, and the data. */
export interface Origin {
  readonly template: string
  readonly data: readonly (readonly [Source, Reading])[]
}

/** A replacement of the file that has begun. `installer.ts` explains the steps. */
export interface Change {
  readonly step: 'checking' | 'reloading' | 'restoring'
  readonly origin: Origin
  readonly hadFile: boolean
  /** Whether the program that reads the file passed its health probe before the change. */
  readonly wasWell: boolean
}

/** The state that must survive a restart. `good` describes the last file that worked. */
export interface State {
  readonly good?: Origin | undefined
  readonly change?: Change | undefined
  /** Set if the program has failed to reload the file as it is now, so a reload is still due. */
  readonly owesReload?: boolean | undefined
  /** This host's report of a harmful change, kept here until the cluster has stored it. */
  readonly verdict?: Verdict | undefined
}

const STATE_FORMAT = 1
const DENIED: ReadonlySet<unknown> = new Set(['EROFS', 'EACCES', 'EPERM'])

/**
 * A rendered file on disk, with its saved state. During a change, two extra files hold the new and
 * the old version. Their names begin with a dot, so that `include conf.d/*` skips them. Each
 * operation is atomic and durable, with one exception.
 *
 * A file that is a mount point cannot be replaced by a rename. The new version is copied over it
 * instead, which is not atomic. The new version is deleted only after the copy, so the copy can be
 * repeated after a crash.
 */
export class Target {
  /** Absolute, and not a link. */
  path!: string
  stateDirectory!: string
  /** Whether the file is overwritten, instead of being replaced by a rename. */
  isInPlace!: boolean
  state: State = {}
  /** The path of the new and the old version, without `.new` and `.old`. */
  private stem!: string
  /** The file as last seen. If it is deleted, its replacement gets this mode and owner. */
  private lastSeen: FileFacts | undefined

  constructor(
    path: string,
    private readonly settings: Pick<FileSettings, 'state' | 'inPlace'>,
    private readonly disk: Disk,
    private readonly files: ConfigFiles,
  ) {
    this.moveTo(path)
  }

  /** Continues at another path. The state and the last seen mode and owner are kept. */
  moveTo(path: string): void {
    this.path = path
    this.stem = path.replace(/[^/\\]+$/, '.$&')
    this.stateDirectory = this.settings.state ?? `${this.stem}.cassio`
    this.isInPlace = this.settings.inPlace
  }

  get newPath(): string {
    return `${this.stem}.new`
  }

  get oldPath(): string {
    return `${this.stem}.old`
  }

  /** @returns a text that changes when the file does; undefined if there is no file. */
  async version(path = this.path): Promise<string | undefined> {
    const facts = await this.files.stat(path)
    this.lastSeen = facts ?? this.lastSeen
    return facts?.version
  }

  /** @returns undefined if there is no such file. */
  read(path = this.path): Promise<Buffer | undefined> {
    return unlessMissing(this.files.read(path))
  }

  /** @throws CassioError CASSIO_CORRUPT */
  async load(): Promise<void> {
    const path = `${this.stateDirectory}/state.json`
    const bytes = await this.read(path)
    if (bytes === undefined) return
    try {
      const saved: unknown = JSON.parse(bytes.toString())
      if (!isObject(saved) || saved.format !== STATE_FORMAT) throw new Error('unknown format')
      this.state = saved as State
    } catch (cause) {
      const advice = 'Delete it. The first file is then not compared with the last good one.'
      const message = `${path} is damaged, or of a later version`
      throw new CassioError('CASSIO_CORRUPT', message, { advice }, { cause })
    }
  }

  /**
   * Writes an empty file beside the rendered file, so that missing permissions show at startup.
   * Other errors, such as a full disk, may be temporary, and are ignored here.
   * @throws the operating system's error.
   */
  async tryWriting(): Promise<void> {
    this.isInPlace ||= await this.files.isMounted(this.path)
    // `version` also notes the mode and owner, in case the file is gone before the next look.
    const needsNoDirectory = (await this.version()) !== undefined && this.isInPlace
    if (needsNoDirectory) await this.files.overwrite(this.path)
    const path = `${this.stem}.try`
    try {
      await this.write(path, Buffer.alloc(0), !needsNoDirectory)
    } catch (error) {
      if (!DENIED.has((error as NodeJS.ErrnoException).code)) return
      if (!needsNoDirectory) throw error
      this.stem = `${this.stateDirectory}/${/[^/\\]+$/.exec(this.stem)![0]}`
    } finally {
      await this.disk.unlink(path).catch(() => {})
    }
  }

  async save(changes: State): Promise<void> {
    const state = { ...this.state, ...changes, format: STATE_FORMAT }
    const path = `${this.stateDirectory}/state.json`
    const write = () => this.write(`${path}.new`, Buffer.from(JSON.stringify(state)), false)
    await write().catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error
      // The state directory was deleted. `resolve` throws if the file's own directory is gone too.
      // `makeDirectory` must not recreate the file's directory: it would get private permissions.
      await this.files.resolve(this.path)
      await this.disk.makeDirectory(this.stateDirectory)
      await write()
    })
    await this.disk.rename(`${path}.new`, path)
    await this.disk.syncDirectory(this.stateDirectory)
    this.state = state
  }

  /** Writes `text` to `newPath`; copies the file to `oldPath`. @returns whether the file exists. */
  async prepare(text: string): Promise<boolean> {
    const old = await this.read()
    const isRenamed = !this.isInPlace || old === undefined
    await this.write(this.newPath, Buffer.from(text), isRenamed)
    if (old !== undefined) await this.write(this.oldPath, old, isRenamed)
    await this.syncDirectory()
    return old !== undefined
  }

  /** Replaces the file with the new version, unless this has happened already. */
  async advance(): Promise<void> {
    await unlessMissing(this.replaceBy(this.newPath))
    await this.syncDirectory()
  }

  /** Undoes `advance`, unless this has happened already. */
  async restore(hadFile: boolean): Promise<void> {
    await unlessMissing(hadFile ? this.replaceBy(this.oldPath) : this.disk.unlink(this.path))
    await this.syncDirectory()
  }

  async tidy(): Promise<void> {
    for (const path of [this.newPath, this.oldPath]) await unlessMissing(this.disk.unlink(path))
  }

  /** Moves `from` over the file, by renaming or copying. @throws ENOENT if `from` is missing. */
  private async replaceBy(from: string): Promise<void> {
    const { disk, files, path } = this
    if (!this.isInPlace || (await this.version()) === undefined) {
      try {
        return await disk.rename(from, path)
      } catch (error) {
        // EBUSY: the file is a mount point, although that was not known at the start.
        if ((error as NodeJS.ErrnoException).code !== 'EBUSY') throw error
      }
    }
    await files.overwrite(path, await files.read(from))
    await disk.unlink(from)
  }

  private async write(path: string, bytes: Buffer, isLikeTarget: boolean): Promise<void> {
    await unlessMissing(this.disk.unlink(path))
    const file = await this.disk.open(path, 'create')
    try {
      if (isLikeTarget) await this.files.copyAccess(this.path, path, this.lastSeen)
      await file.append([bytes])
      await file.sync()
    } finally {
      await file.close()
    }
  }

  private syncDirectory(): Promise<void> {
    return this.disk.syncDirectory(this.stem.replace(/[/\\][^/\\]+$/, '') || '/')
  }
}
