import { KeyMap } from '@cassiopeia/protocol'
import { ChangeReader } from './change-reader'
import { type MirrorSink, type MirrorState, NEVER, type Removal } from './ports'

/** Receives a mirror's changes, keeps the values, and notifies readers of changed keys. */
export class MirrorStore implements MirrorSink {
  /**
   * The cells, by key. They are held as latin1 strings, because a small Buffer takes 100 bytes more
   * and keeps its whole pool slab alive.
   */
  readonly cells = new KeyMap<string>()
  state: MirrorState = { isComplete: false, currentMs: NEVER }
  /** Grows with each change. */
  version = 0
  /** Why the mirror has ended. */
  error: Error | undefined
  private readonly readers = new Set<ChangeReader>()

  /** @param onChange Called before readers can see the change of a key. */
  constructor(private readonly onChange?: (name: string) => void) {}

  put(name: string, cell: Buffer): void {
    for (const reader of this.readers) reader.note(name, this.cells.has(name), undefined)
    this.cells.set(name, cell.toString('latin1'))
    this.version += 1
    this.onChange?.(name)
  }

  remove(name: string, removal: Removal): void {
    for (const reader of this.readers) reader.note(name, true, removal)
    this.cells.delete(name)
    this.version += 1
    this.onChange?.(name)
  }

  flush(state: MirrorState): void {
    this.state = state
    for (const reader of this.readers) reader.wake()
  }

  end(error: Error): void {
    this.error = error
    for (const reader of this.readers) reader.wake()
  }

  read(prefix: string): ChangeReader {
    const reader = new ChangeReader(this, prefix, () => this.readers.delete(reader))
    this.readers.add(reader)
    return reader
  }
}
