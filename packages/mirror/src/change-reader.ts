import { KeyMap } from '@cassiopeia/protocol'
import { type MirrorState, NEVER, type Removal } from './ports'

export type MirrorChange =
  /** `cell` is a copy, which the caller may keep. */
  | { readonly type: 'set'; readonly name: string; readonly cell: Buffer }
  | ({ readonly type: 'delete'; readonly name: string } & Removal)
  /** Comes once, after the keys that the mirror had when the reading began. */
  | { readonly type: 'ready' }

interface ReadStore {
  readonly cells: ReadonlyMap<string, string>
  readonly state: MirrorState
  readonly error: Error | undefined
}

/** A key that has changed since `ChangeReader.take` last returned it. */
interface Changed {
  /** Whether the consumer already has a value for the key, or will get one before 'ready'. */
  readonly isKnown: boolean
  /** The mirror's `currentMs` just before this key was queued. */
  readonly currentMs: number
  removal: Removal | undefined
}

/**
 * Returns the present values of a mirror, then 'ready', then the mirror's changes. It returns
 * nothing until the mirror is complete.
 *
 * A reader queues only the names of changed keys, and looks up a value when it returns the change.
 * So a slow consumer gets the latest value of each key, and the queue never overflows. A key that
 * is added and removed before the consumer sees it leaves the queue. So the queue is bounded by the
 * keys that the consumer knows plus the keys that the mirror has.
 */
export class ChangeReader {
  isClosed = false
  /** The initial keys that are still to be returned. Undefined until `take` fills the list. */
  private present: string[] | undefined
  private isReady = false
  private beganMs = NEVER
  private readonly changed = new KeyMap<Changed>()
  /** The iterator over `changed`. It is reused, because a new iterator rescans deleted slots. */
  private next: Iterator<[string, Changed]> | undefined
  private onWake: (() => void) | undefined

  constructor(
    private readonly store: ReadStore,
    private readonly prefix: string,
    private readonly onClose: () => void,
  ) {}

  /**
   * The changes that `take` has returned include every write acknowledged before this time. Until
   * `take` returns 'ready', this holds only for the keys that it has returned.
   */
  get currentMs(): number {
    const { currentMs } = this.store.state
    if (this.present === undefined) return currentMs
    if (!this.isReady) return Math.min(currentMs, this.beganMs)
    const [oldest] = this.changed.values()
    return Math.min(currentMs, oldest?.currentMs ?? currentMs)
  }

  /**
   * @returns the next change, or undefined if there is none now.
   * @throws the error with which the mirror has ended.
   */
  take(): MirrorChange | undefined {
    const { cells, state, error } = this.store
    if (this.isClosed) return undefined
    if (error !== undefined) throw error
    if (!state.isComplete) return undefined
    if (this.present === undefined) {
      this.present = [...cells.keys()].filter((name) => name.startsWith(this.prefix)).reverse()
      this.beganMs = state.currentMs
    }
    for (let name = this.present.pop(); name !== undefined; name = this.present.pop()) {
      this.changed.delete(name)
      if (cells.has(name)) return this.changeOf(name)
    }
    if (!this.isReady) {
      this.isReady = true
      return { type: 'ready' }
    }
    if (this.changed.size === 0) {
      this.next = undefined
      return undefined
    }
    this.next ??= this.changed.entries()
    const [name, { removal }] = this.next.next().value as [string, Changed]
    this.changed.delete(name)
    return removal === undefined ? this.changeOf(name) : { type: 'delete', name, ...removal }
  }

  /** Resolves when there may be more to take, or `wake` is called. Only one caller may wait. */
  wait(): Promise<void> {
    return new Promise((resolve) => {
      this.onWake = resolve
    })
  }

  wake(): void {
    this.onWake?.()
    this.onWake = undefined
  }

  close(): void {
    this.isClosed = true
    this.changed.clear()
    this.onClose()
    this.wake()
  }

  /** Called by the store before it changes a key. */
  note(name: string, wasPresent: boolean, removal: Removal | undefined): void {
    if (this.present === undefined || !name.startsWith(this.prefix)) return
    const changed = this.changed.get(name)
    if (changed === undefined) {
      const { currentMs } = this.store.state
      this.changed.set(name, { isKnown: wasPresent, currentMs, removal })
    } else if (removal !== undefined && !changed.isKnown) this.changed.delete(name)
    else changed.removal = removal
  }

  private changeOf(name: string): MirrorChange {
    return { type: 'set', name, cell: Buffer.from(this.store.cells.get(name)!, 'latin1') }
  }
}
