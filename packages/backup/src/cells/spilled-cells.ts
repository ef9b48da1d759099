import { cellSize } from '@cassiopeia/protocol'
import { partitionOfCell } from './cell-pages'
import type { CellPage, CellSource, CellsOptions } from './cell-source'
import type { Extent, Scratch, ScratchFile } from './scratch'

interface SpilledPage extends Extent, Omit<CellPage, 'cells'> {}

/** A copy of a `CellSource` in a scratch file. Each page still takes about 100 bytes of memory. */
export class SpilledCells implements CellSource {
  private constructor(
    readonly partitionBits: number,
    private readonly file: ScratchFile,
    private readonly recordPages: readonly SpilledPage[],
    private readonly cellPages: readonly SpilledPage[],
  ) {}

  static async copy(source: CellSource, scratch: Scratch): Promise<SpilledCells> {
    const file = await scratch.create()
    const write = async (pages: AsyncIterable<CellPage>) => {
      const written: SpilledPage[] = []
      for await (const { cells, firstPartition, lastPartition } of pages) {
        written.push({ ...(await file.append(cells)), firstPartition, lastPartition })
      }
      return written
    }
    const recordPages = await write(source.records())
    return new SpilledCells(source.partitionBits, file, recordPages, await write(source.cells()))
  }

  records(): AsyncIterable<CellPage> {
    return this.read(this.recordPages, 0)
  }

  cells({ fromPartition = 0 }: CellsOptions = {}): AsyncIterable<CellPage> {
    return this.read(this.cellPages, fromPartition)
  }

  private async *read(pages: readonly SpilledPage[], from: number): AsyncGenerator<CellPage> {
    for (const page of pages) {
      let { firstPartition, lastPartition } = page
      if (lastPartition < from) continue
      const cells = this.file.read(page)
      let at = 0
      while (firstPartition < from) {
        at += cellSize(cells, at)
        firstPartition = partitionOfCell(cells, at, this.partitionBits)
      }
      yield { cells: cells.subarray(at), firstPartition, lastPartition }
    }
  }
}
