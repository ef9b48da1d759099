import type { CassioClient } from '@cassiopeia/client'
import { type DiskLock, Sleeper, sleep } from '@cassiopeia/env'
import { CassioError, formatDuration } from '@cassiopeia/protocol'
import type { Source } from './data'
import { makeDraft, makeHealthDraft, type RenderFailure } from './drafts'
import { FileGuard, LOOK_MS } from './file-guard'
import { Installer } from './installer'
import { Program, type RenderPorts } from './program'
import { Debouncer, type Draft, isDraft, RECHECK_MS, type RenderBlocker, Rollout } from './rollout'
import type { FileSettings } from './settings'
import { type SourceMirror, Sources } from './sources'
import { Target } from './target'
import type { Template } from './template'
import { withFormerTraits } from './traits'
import { Turns } from './turns'
import { RENDERS_PREFIX } from './verdict'
import { VerdictBoard } from './verdict-board'

/**
 * Renders a template to a configuration file, and again whenever its data changes. The parts:
 * - `template`, `quote`: turn data into text
 * - `sources`, `query`: read the data from mirrors and SQL; `drafts` renders candidate texts
 * - `data`, `traits`, `verdict`, `rollout`: decide which text becomes the file, and when
 * - `installer`: replaces the file (`target`), then reloads and probes the `program` that reads it
 * - `turns`: orders the checks and reloads of several files of one program
 * - `file-guard`: decides when to restore a file that another program has changed
 * - `verdict-board`: shares verdicts (reports that a change broke the program) between hosts
 */

const RELOAD_RETRY_MS = 30_000
/** In a joint retry, how long a file waits for the other files to be written too. */
const JOINT_WAIT_MS = 1_000

export interface RendererOptions {
  readonly settings: FileSettings
  readonly template: Template
  readonly host: string
  readonly client: Pick<CassioClient, 'set' | 'del' | 'sql'>
  /** Opens a mirror. The renderer closes it. */
  readonly mirror: (prefix: string) => SourceMirror
  readonly ports: RenderPorts
  /** Shared by the renderers of all files that one program reads. */
  readonly turns?: Turns | undefined
  /** Writes the first text even if a verdict blocks it, or a list has lost most entries. */
  readonly accept?: boolean | undefined
  readonly onEvent?: ((event: RenderEvent) => void) | undefined
}

/** 'kept': an obstacle keeps the old file in place. Only 'written' can come twice in a row. */
export type RenderEvent =
  | { readonly type: 'written'; readonly bytes: number }
  | { readonly type: 'current' }
  | ({ readonly type: 'kept' } & RenderBlocker)

export interface FileStatus {
  readonly name: string
  readonly file: string
  /** Why the file does not have the current data. Absent if it does. */
  readonly obstacle?: RenderBlocker
  /** How many replacements of the file have succeeded and failed since the start. */
  readonly written: number
  readonly failed: number
  /** When the file was last replaced, by the wall clock. */
  readonly writtenAtMs?: number
}

export class Renderer {
  private readonly sources: Sources
  private readonly board: VerdictBoard
  private readonly installer: Installer
  private readonly rollout: Rollout
  private readonly debouncer: Debouncer
  private readonly sleeper: Sleeper
  private readonly guard = new FileGuard()
  private readonly turns: Turns
  /** Whether the next pass retries a rejected text together with other files. See `Turns`. */
  private isJointDue = false
  private readonly retryJointly = () => {
    this.isJointDue = true
    this.sleeper.wake()
  }
  private template: Template
  private nextTemplate: Template | undefined
  /** The text that the last rendering left in the file, and the file's last seen version. */
  private left: { readonly text: string | undefined; version?: string | undefined } | undefined
  private obstacle: RenderFailure | undefined = {
    kind: 'incomplete',
    message: 'it has just started',
  }
  private counts: Pick<FileStatus, 'written' | 'failed' | 'writtenAtMs'> = { written: 0, failed: 0 }
  private reported = ''
  private retryAtMs = 0
  private reloadFailure:
    | { readonly obstacle: RenderBlocker; readonly retryAtMs: number }
    | undefined
  private needsFinish = true
  private isClosed = false
  private running: Promise<unknown> = Promise.resolve()

  private constructor(
    private readonly options: RendererOptions,
    private readonly target: Target,
    private lock: DiskLock,
  ) {
    const { settings, ports, host, mirror, client, template, turns = new Turns() } = options
    const wake = () => {
      this.retryAtMs = 0
      this.sleeper.wake()
    }
    const onChange = (key: string) => {
      if (key.startsWith(RENDERS_PREFIX)) return wake()
      this.debouncer.changed(ports.clock.monotonicMs())
      this.sleeper.wake()
    }
    const { follow, name, probe } = settings
    const { logger } = ports
    this.template = template
    this.turns = turns
    this.sleeper = new Sleeper(ports.timers)
    this.debouncer = new Debouncer(settings.waitMinMs, settings.waitMaxMs)
    this.rollout = new Rollout({ spreadMs: settings.spreadMs, accept: options.accept === true })
    const queryPorts = { ...ports, sql: client.sql }
    this.sources = new Sources({ mirror, follow, ports: queryPorts, onChange, onSettled: wake })
    const names = { name, host, isNeeded: probe !== undefined }
    this.board = new VerdictBoard(names, this.sources, target, client, logger)
    const program = new Program(settings, target, ports)
    this.installer = new Installer(target, program, turns, ports.files, host, () =>
      this.board.publish(),
    )
    this.hold(lock)
  }

  private hold(lock: DiskLock): void {
    this.lock = lock
    lock.onLost?.(() => {
      this.obstacle = { kind: 'write', message: 'another process has taken over the file' }
      this.report({ type: 'kept', ...this.obstacle })
      this.stop()
    })
  }

  /**
   * Locks the file for this process, and loads its state.
   * @throws CassioError CASSIO_LOCKED, CASSIO_CORRUPT, or CASSIO_CONFIG for an unusable path.
   */
  static async open(options: RendererOptions): Promise<Renderer> {
    const { settings, ports } = options
    let lock: DiskLock | undefined
    try {
      const path = await ports.files.resolve(settings.file)
      const target = new Target(path, settings, ports.disk, ports.files)
      await ports.disk.makeDirectory(target.stateDirectory)
      lock = await ports.disk.lock(`${target.stateDirectory}/lock`)
      await target.load()
      await target.tryWriting()
      return new Renderer(options, target, lock)
    } catch (cause) {
      await lock?.release()
      if (cause instanceof CassioError) throw cause
      const { code, message } = cause as NodeJS.ErrnoException
      if (code !== 'ELOCKED') {
        const text = `${settings.file} cannot be written: ${message}`
        const advice =
          'If only the file itself may be written, give --in-place, and --state with a directory.'
        const isAboutStateDirectory = settings.state === undefined && message.includes('.cassio')
        throw new CassioError('CASSIO_CONFIG', text, isAboutStateDirectory ? { advice } : {}, {
          cause,
        })
      }
      throw new CassioError('CASSIO_LOCKED', `another process renders ${settings.file}`, {
        advice: 'Stop it first. To see the text without writing it, use --dry-run.',
      })
    }
  }

  get status(): FileStatus {
    const { name, file } = this.options.settings
    const { obstacle } = this
    return { name, file, ...(obstacle && { obstacle: withoutFailure(obstacle) }), ...this.counts }
  }

  /** Keeps the file current until `close`. Never rejects: see `status` and `onEvent` instead. */
  run(): Promise<void> {
    return this.loop(() => false)
  }

  /**
   * Waits for complete data, and makes one attempt. `status` has the outcome.
   * @throws the error of a mirror that has failed.
   */
  async once(): Promise<void> {
    await this.loop(() => this.obstacle?.kind !== 'incomplete' || !!this.obstacle.failure)
    if (this.obstacle?.failure) throw this.obstacle.failure
  }

  /** Renders this template from now on, beginning immediately, and forgets all failures. */
  reload(template: Template): void {
    this.nextTemplate = template
    this.sleeper.wake()
  }

  /** Waits for a change that is under way, then unlocks the file. May be called twice. */
  async close(): Promise<void> {
    this.stop()
    await this.running
    await this.board.settled
    this.sources.close()
    await this.lock.release()
  }

  private stop(): void {
    this.isClosed = true
    this.sleeper.wake()
  }

  private loop(isDone: () => boolean): Promise<void> {
    const { clock } = this.options.ports
    const loop = async () => {
      let lookAtMs = 0
      while (!this.isClosed) {
        if (clock.monotonicMs() >= lookAtMs) {
          // Errors are ignored here: the next attempt to update the file reports them.
          await this.lookAtFile().catch(() => {})
          lookAtMs = clock.monotonicMs() + LOOK_MS
          continue
        }
        const nextMs = Math.min(
          this.debouncer.dueMs ?? this.retryAtMs,
          this.rollout.dueMs ?? Infinity,
          this.guard.dueMs ?? Infinity,
        )
        const nowMs = clock.monotonicMs()
        if (nextMs > nowMs && this.nextTemplate === undefined && !this.isJointDue) {
          await this.sleeper.sleep(Math.max(0, Math.ceil(Math.min(nextMs, lookAtMs) - nowMs)))
          continue
        }
        this.retryAtMs = Number.POSITIVE_INFINITY
        this.conclude(await this.pass().catch((error: Error) => this.failedToWrite(error)))
        this.guard.handled(clock.monotonicMs())
        if (isDone()) return
      }
    }
    this.running = loop()
    return this.running as Promise<void>
  }

  /** Notices that another program has changed or deleted the file. */
  private async lookAtFile(): Promise<void> {
    const { target, left, guard } = this
    const { clock, logger } = this.options.ports
    const { file } = this.options.settings
    if (left === undefined || guard.dueMs !== undefined) return
    const version = await target.version(file)
    if (version !== undefined && version === left.version) return
    left.version = version
    const text = (await target.read(file))?.toString()
    if (text === left.text) return
    const pauseMs = guard.changed(clock.monotonicMs())
    const message = `another program has ${text === undefined ? 'deleted' : 'changed'} the file`
    this.obstacle ??= { kind: 'write', message }
    logger.warn(pauseMs === 0 ? message : `${message} again; waiting ${formatDuration(pauseMs)}`)
  }

  /** Moves on if a link in the file's path has changed, as `current` does at a deployment. */
  private async followLinks(): Promise<void> {
    const { target, lock } = this
    const { settings, ports } = this.options
    const { disk, files } = ports
    const path = await files.resolve(settings.file)
    if (path === (await files.resolve(target.path).catch(() => {}))) return
    // Otherwise the link's owner could make a running renderer overwrite any file.
    const [name, oldName] = [path, target.path].map((each) => each.split(/[/\\]/).pop())
    if (name !== oldName) throw new Error(`it now leads to ${path}; restart to write that file`)
    const { stateDirectory } = new Target(path, settings, disk, files)
    if (stateDirectory !== target.stateDirectory) {
      await disk.makeDirectory(stateDirectory)
      this.hold(await disk.lock(`${stateDirectory}/lock`))
      // The old directory may be gone.
      await lock.release().catch(() => {})
    }
    target.moveTo(path)
    await target.tryWriting()
    await target.save({})
  }

  private async pass(): Promise<RenderFailure | undefined> {
    if (this.nextTemplate !== undefined) {
      this.template = this.nextTemplate
      this.nextTemplate = undefined
      this.rollout.forgetFailures()
      this.reloadFailure = undefined
      this.reported = ''
    }
    const { host, ports } = this.options
    const { target, sources, template, isJointDue: isJoint } = this
    this.isJointDue = false
    this.left = undefined
    if (this.needsFinish) {
      const failure = await this.installer.finish()
      this.needsFinish = false
      if (failure !== undefined) return this.countFailure(failure)
    }
    await this.followLinks()
    await this.board.keepUp()
    const present = (await target.read())?.toString()
    this.left = { text: present }
    const good = new Map(target.state.good?.data)
    this.debouncer.taken()
    sources.begin()
    const verdicts = this.board.read(template.fingerprint)
    const full = makeDraft(template, host, sources)
    const nowMs = ports.clock.monotonicMs()
    const mayShrink = (source: Source) => this.rollout.mayShrink(source, nowMs)
    const health =
      target.state.good && makeHealthDraft(template, host, sources, { good, mayShrink })
    if (isDraft(full)) sources.closeUnused()
    if (!Array.isArray(verdicts)) {
      this.rollout.dueMs = undefined
      return verdicts
    }
    const facts = { full, health, present, good, verdicts, staleMs: sources.staleMs, isJoint }
    const decision = this.rollout.decide(facts, nowMs, ports.random.unit())
    const failure = decision.draft && (await this.put(decision.draft, present, isJoint))
    if (failure === undefined && decision.obstacle === undefined) this.board.withdraw()
    return failure ?? (await this.reloadIfOwed()) ?? decision.obstacle
  }

  private async put(
    { text, data }: Draft,
    present: string | undefined,
    isJoint: boolean,
  ): Promise<RenderBlocker | undefined> {
    const { ports } = this.options
    const { template } = this
    const before = new Map(this.target.state.good?.data)
    const good = { template: template.fingerprint, data: [...withFormerTraits(data, before)] }
    if (present !== undefined && Buffer.from(text).toString() === present) {
      const isSame = JSON.stringify(good) === JSON.stringify(this.target.state.good)
      if (!isSame) await this.target.save({ good })
      return undefined
    }
    const fromMs = ports.clock.monotonicMs()
    const waitForOthers = isJoint ? () => sleep(ports.timers, JOINT_WAIT_MS) : undefined
    const failure = await this.installer.install(text, good, waitForOthers)
    // The first text may stay despite a failure, so that the program can start.
    const isKept = this.target.state.good === good
    if (isKept) this.left = { text: Buffer.from(text).toString() }
    this.rollout.took(ports.clock.monotonicMs() - fromMs)
    if (failure !== undefined) {
      this.rollout.failed(text, failure, ports.clock.monotonicMs(), isJoint)
      if (!isJoint && !isKept) this.turns.reject(this.retryJointly)
      this.reloadFailure = { obstacle: failure, retryAtMs: ports.clock.monotonicMs() + RECHECK_MS }
      // Decide again now: a text that only adds or removes servers may still be installable.
      this.retryAt(0)
      return this.countFailure(failure)
    }
    this.rollout.succeeded(text)
    const written = this.counts.written + 1
    this.counts = { ...this.counts, written, writtenAtMs: ports.clock.wallMs() }
    this.report({ type: 'written', bytes: Buffer.byteLength(text) })
    return undefined
  }

  private async reloadIfOwed(): Promise<RenderBlocker | undefined> {
    const { clock } = this.options.ports
    if (!this.target.state.owesReload) return undefined
    if (clock.monotonicMs() >= (this.reloadFailure?.retryAtMs ?? 0)) {
      const obstacle = await this.installer.reloadAgain()
      this.reloadFailure = obstacle && {
        obstacle,
        retryAtMs: clock.monotonicMs() + RELOAD_RETRY_MS,
      }
    }
    return this.reloadFailure?.obstacle
  }

  /** Finishes any half-done change now: an unchecked file must not stay until the next pass. */
  private async failedToWrite({ message }: Error): Promise<RenderBlocker> {
    this.debouncer.taken()
    this.rollout.dueMs = undefined
    this.needsFinish = true
    this.left = undefined
    await this.installer.finish().catch(() => {})
    return this.countFailure({ kind: 'write', message: `it cannot be written: ${message}` })
  }

  private countFailure(failure: RenderBlocker): RenderBlocker {
    this.counts = { ...this.counts, failed: this.counts.failed + 1 }
    return failure
  }

  private conclude(obstacle: RenderFailure | undefined): void {
    this.obstacle = obstacle
    if (obstacle === undefined) {
      this.turns.accept(this.retryJointly)
      if (this.reported !== 'written') this.report({ type: 'current' })
      return
    }
    if (obstacle.kind !== 'spread')
      this.retryAt(this.options.ports.clock.monotonicMs() + RECHECK_MS)
    if (obstacle.failure) this.sources.forgetFailures()
    const isLoading = obstacle.kind === 'incomplete' && !obstacle.failure
    if (!isLoading) this.report({ type: 'kept', ...withoutFailure(obstacle) })
  }

  private retryAt(timeMs: number): void {
    this.retryAtMs = Math.min(this.retryAtMs, timeMs)
  }

  private report(event: RenderEvent): void {
    const text = event.type === 'kept' ? event.message : event.type
    if (event.type === 'written' || text !== this.reported) this.options.onEvent?.(event)
    this.reported = text
  }
}

function withoutFailure({ failure: _, ...obstacle }: RenderFailure): RenderBlocker {
  return obstacle
}
