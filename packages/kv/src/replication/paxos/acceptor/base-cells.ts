import { cellFault, compareKeyOf, KeyMap } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'
import { applyDifference } from '../steps/cell-difference'
import { isNamedBy } from '../steps/known-cells'
import type { Step, StepSink } from '../steps/step'

/** Finds the cell that a difference was made from (its base), and rebuilds the new cell. */
export class BaseCells {
  /**
   * The large cells of unanswered accepts, by their keys as latin1. The store cannot return them
   * yet. A busy key's next difference often arrives in that time, as rounds wait only for a
   * majority.
   */
  private readonly unwritten = new KeyMap<Buffer>()

  constructor(
    private readonly store: Pick<CellStore, 'read'>,
    private readonly largeCellBytes: number,
  ) {}

  /** Keeps the cell of an accept as a base, until the returned sink gets the accept's answer. */
  keeping({ key, cell }: Step, sink: StepSink): StepSink {
    if (cell!.length < this.largeCellBytes) return sink
    const name = key.toString('latin1')
    this.unwritten.set(name, cell!)
    const forget = (): void => {
      if (this.unwritten.get(name) === cell) this.unwritten.delete(name)
    }
    return {
      onAnswer(token, answer) {
        forget()
        sink.onAnswer(token, answer)
      },
      onFailed(token, error) {
        forget()
        sink.onFailed(token, error)
      },
    }
  }

  /** Calls `onCell` with the step's new cell, or with undefined if its base cannot be read. */
  rebuild(change: Step, hash: number, onCell: (cell: Buffer | undefined) => void): void {
    const { key, partition, known } = change
    const sink: ReadSink = {
      onRead: (_, base, at) => onCell(base && this.changed(base, at, change)),
      onReadFailed: () => onCell(undefined),
    }
    const unwritten = this.unwritten.get(key.toString('latin1'))
    if (unwritten !== undefined && isNamedBy(unwritten, 0, known!)) sink.onRead(0, unwritten, 0)
    else this.store.read(key, 0, key.length, partition, hash, sink, 0)
  }

  private changed(base: Buffer, at: number, { key, known, difference }: Step): Buffer | undefined {
    if (!isNamedBy(base, at, known!)) return undefined
    try {
      const cell = applyDifference(base, at, difference!)
      const isValid = cellFault(cell, 0, cell.length) === undefined
      return isValid && compareKeyOf(cell, 0, key) === 0 ? cell : undefined
    } catch (error) {
      if (error instanceof RangeError) return undefined
      throw error
    }
  }
}
