import type { Disk } from '@cassiopeia/env'
import type { ChangeReader } from './change-reader'
import { type DriverOptions, MirrorDriver } from './mirror-driver'
import { MirrorSaver } from './mirror-saver'
import { MirrorStore } from './mirror-store'
import type { MirrorPorts, MirrorSource } from './ports'

export const MIRROR_DEFAULTS = Object.freeze({ bytesMax: 512 * 1024 * 1024, rescanMs: 600_000 })

export interface MirrorOptions extends Partial<DriverOptions> {
  /** Where to save the mirror, and to load it from at the start. */
  readonly file?:
    | {
        readonly disk: Disk
        readonly path: string
        /** Names what is mirrored, such as the prefix. A file with another subject is ignored. */
        readonly subject: string
      }
    | undefined
  /** Called with the name of each key that changes, before any reader sees the change. */
  readonly onChange?: ((name: string) => void) | undefined
}

/** A mirror that keeps its values, as cells. It starts immediately, and runs until `close`. */
export class Mirror {
  /** Resolves when the mirror first has all keys. Rejects if the mirror ends before that. */
  readonly ready: Promise<void>
  private readonly store: MirrorStore
  private readonly driver: MirrorDriver
  private readonly saver: MirrorSaver | undefined

  constructor(
    source: MirrorSource,
    readonly ports: MirrorPorts,
    options: MirrorOptions = {},
  ) {
    const { bytesMax = MIRROR_DEFAULTS.bytesMax, rescanMs = MIRROR_DEFAULTS.rescanMs } = options
    const { file, accepts, onProblem } = options
    const onEnd = (error: Error) => {
      this.store.end(error)
      void this.saver?.close()
      options.onEnd?.(error)
    }
    this.store = new MirrorStore(options.onChange)
    const driverOptions = { bytesMax, rescanMs, accepts, onProblem, onEnd }
    this.driver = new MirrorDriver(source, this.store, ports, driverOptions)
    this.ready = this.driver.ready
    this.saver = file && new MirrorSaver(file, this.store, this.driver, ports, onProblem)
    if (this.saver === undefined) this.driver.start()
  }

  get size(): number {
    return this.store.cells.size
  }

  /** Whether the initial load has finished, from the source or from the file. */
  get isComplete(): boolean {
    return this.store.state.isComplete
  }

  /** The mirror has every write acknowledged more than this many ms ago. May be Infinity. */
  get staleMs(): number {
    return this.ageMs(this.store.state.currentMs)
  }

  /** The age of data that is current up to `currentMs`, including the time that the host slept. */
  ageMs(currentMs: number): number {
    return this.driver.age.of(currentMs)
  }

  /** The current time on the clocks of the cluster's nodes. Undefined until it is known. */
  get wallMs(): number | undefined {
    return this.driver.wallMs
  }

  /** An estimate of the memory that the mirror takes. */
  get bytes(): number {
    return this.driver.bytes
  }

  /** Why the mirror has ended. */
  get error(): Error | undefined {
    return this.driver.error
  }

  has(name: string): boolean {
    return this.store.cells.has(name)
  }

  /** @returns a copy of the key's cell. */
  cell(name: string): Buffer | undefined {
    const cell = this.store.cells.get(name)
    return cell === undefined ? undefined : Buffer.from(cell, 'latin1')
  }

  /** The names of the keys, in no particular order. */
  names(): IterableIterator<string> {
    return this.store.cells.keys()
  }

  /**
   * Begins to read the values and their changes. The caller must close the reader.
   * @param prefix Selects the keys whose names begin with it.
   */
  read(prefix = ''): ChangeReader {
    return this.store.read(prefix)
  }

  /** Asks the mirror to become current up to now, so that `staleMs` falls sooner. */
  catchUp(): void {
    this.driver.catchUp()
  }

  /**
   * Ends the mirror, and resolves when its file has been written. It never fails.
   * @param error What readers get. Default: CASSIO_CLOSED.
   */
  async close(error?: Error): Promise<void> {
    this.driver.close(error)
    await this.saver?.close()
  }
}
