import type { Disk } from '@cassiopeia/env'
import { cellSize } from '@cassiopeia/protocol'
import { findLocation } from '../engine/write/log-locations'
import type { ValueFileInfo } from '../manifest/format'
import type { SortedEntries } from '../merge/sort-entries'
import type { CellLocation } from '../values/reference'
import { segmentFile } from '../values/value-file-id'
import { ValueSource } from '../values/value-source'
import type { LoggedValues } from './job'

/** A log segment is kept as a value file if live large values make up at least this share of it. */
const KEPT_SHARE = 0.5

/**
 * Decides what happens to the large cells of a memtable that is being flushed. A log segment that
 * consists mostly of live large cells is kept, and tables refer to the values in it. Large cells in
 * the other segments are read from the log and copied to tables.
 */
export class LoggedCells {
  /** The log segments that are kept as value files. */
  readonly files: readonly ValueFileInfo[]
  private readonly kept = new Set<number>()
  private readonly source: ValueSource

  constructor(
    disk: Disk,
    private readonly values: LoggedValues,
    entries: SortedEntries,
  ) {
    this.source = new ValueSource(disk, values.directories)
    const liveBytes = new Map<number, number>()
    entries.forEach((cell, at, chunk) => {
      const index = findLocation(values.locations, chunk, at)
      if (index < 0) return
      const segment = values.locations.segments[index]!
      const bytes = cellSize(cell, at)
      liveBytes.set(segment, (liveBytes.get(segment) ?? 0) + bytes)
    })
    const stay = values.segments.filter(
      ({ number, bytes }) => (liveBytes.get(number) ?? 0) >= bytes * KEPT_SHARE,
    )
    this.files = stay.map(({ number, bytes }) => ({ file: segmentFile(number), bytes }))
    for (const { number } of stay) this.kept.add(segmentFile(number))
  }

  /** Returns a large cell's log location; undefined if the job has the whole cell in memory. */
  find(cell: Buffer, at: number, chunk: number): CellLocation | undefined {
    const { locations } = this.values
    const index = findLocation(locations, chunk, at)
    if (index < 0) return undefined
    return {
      file: segmentFile(locations.segments[index]!),
      at: locations.segmentOffsets[index]!,
      bytes: cellSize(cell, at),
      crc: locations.checksums[index]!,
    }
  }

  stays({ file }: CellLocation): boolean {
    return this.kept.has(file)
  }

  /** Reads the whole cell. The buffer is valid until the next call. */
  read(location: CellLocation): Buffer {
    const cell = this.source.read(location)
    if (typeof cell === 'string') throw new Error(`a value cannot be read from the log: ${cell}`)
    return cell
  }

  close(): Promise<void> {
    return this.source.close()
  }
}
