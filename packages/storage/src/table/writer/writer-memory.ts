import { NumberList } from '../../number-list'
import { BlockBuilder } from './block-builder'
import { OutputChunks } from './output-buffer'

/** The reusable parts of a table writer, apart from its output. */
export interface WriterTools {
  readonly builder: BlockBuilder
  /** The hashes of the current section's keys. */
  readonly hashes: NumberList
  /** The number of keys in each block. */
  readonly blockCells: NumberList
  /** The expiry times of the cells that expire. */
  readonly expiries: NumberList
}

/**
 * Memory that the table writers of a job share. Each writer reuses what earlier writers have
 * released, so that many small tables produce no more garbage than one large table.
 */
export class WriterMemory {
  readonly chunks: OutputChunks = new OutputChunks()
  private readonly idle: WriterTools[] = []

  /** @param blockBytes As in the writers' settings. */
  constructor(private readonly blockBytes: number) {}

  take(): WriterTools {
    return (
      this.idle.pop() ?? {
        builder: new BlockBuilder(this.blockBytes),
        hashes: new NumberList(),
        blockCells: new NumberList(),
        expiries: new NumberList(),
      }
    )
  }

  /** Takes the tools back. The caller may not use them afterwards. */
  give(tools: WriterTools): void {
    tools.builder.clear()
    tools.hashes.clear()
    tools.blockCells.clear()
    tools.expiries.clear()
    this.idle.push(tools)
  }
}
