import { segmentName, valueFileName } from '../file-names'

/**
 * Identifies a file that holds large values: either a segment of the commit log that was kept for
 * its values, or a value file that a merge has written. The id of a segment is twice its number;
 * the id of a written file is twice its number plus one.
 */
export type ValueFileId = number

export function segmentFile(segment: number): ValueFileId {
  return segment * 2
}

/** The id of a file that a merge has written. Such files and tables share one number sequence. */
export function writtenFile(number: number): ValueFileId {
  return number * 2 + 1
}

/** The number of the segment; undefined when a merge has written the file. */
export function segmentOf(file: ValueFileId): number | undefined {
  return file % 2 === 0 ? file / 2 : undefined
}

/** The directories with value files. */
export interface ValueDirectories {
  readonly log: string
  readonly tables: string
}

export function valueFilePath({ log, tables }: ValueDirectories, file: ValueFileId): string {
  const segment = segmentOf(file)
  if (segment !== undefined) return `${log}/${segmentName(segment)}`
  return `${tables}/${valueFileName((file - 1) / 2)}`
}
