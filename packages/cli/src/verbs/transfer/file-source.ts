import { processClock } from '@cassiopeia/env'
import { invalid, readKeyNotation } from '@cassiopeia/protocol'
import {
  BadLines,
  CheckpointFile,
  checkJsonElements,
  checkTail,
  type ExportHeader,
  FILE_FORMATS,
  InputWarnings,
  type OpenInput,
  openInput,
  type ReadOptions,
  type RecordBatches,
  readRecords,
} from '@cassiopeia/transfer'
import { parseTypedValue, VALUE_TYPES } from '../keys/typed-value'
import type { VerbCall, VerbInput } from '../verb'
import { columnsOf, layoutOf, separatorOf } from './table-flags'

/**
 * The source of an import, such as a file. It only reads. `ImportJob` writes the entries to the
 * cluster, counts them, shows the progress, and continues after an interruption.
 */
export interface ImportSource {
  /** In a dry run, collects the rows that cannot be read. */
  readonly badLines?: BadLines | undefined
  /** All entries, in the same order in every run. Call this only once. */
  records(): RecordBatches
  /** The fraction that has been read, from 0 to 1; undefined if the size is unknown. */
  share(): number | undefined
  /** The file that records how far the import got. Undefined if the import cannot be resumed. */
  state(clusterId: string): Promise<CheckpointFile | undefined>
  /** The prefix that all keys in the source share. Known only after reading has begun. */
  scope(): string | Buffer
  /**
   * Whether the source is a database dump: its keys are unique, and an entry without an expiry
   * never expires. Known only after reading has begun.
   */
  isCopy(): boolean
  /** When the export was made. Undefined if the source is not an export. */
  exportedAtMs(): number | undefined
  /** Notes for the user about the data, as sentences. The list is complete after the last entry. */
  remarks(): readonly string[]
}

/** Reads the entries of a file or of standard input: an export, CSV or JSON. */
export class FileSource implements ImportSource {
  readonly badLines: BadLines | undefined
  private header: ExportHeader | undefined
  private readonly reading: ReadOptions

  private constructor(
    private readonly path: string,
    private readonly opened: OpenInput,
    private readonly input: VerbInput,
    keyspace: string | undefined,
  ) {
    const as = input.choice('as', VALUE_TYPES)
    this.badLines = input.flag('dry-run') ? new BadLines() : undefined
    this.reading = {
      badLines: this.badLines,
      layout: layoutOf(input),
      keyColumn: input.text('key'),
      valueColumn: input.text('value'),
      parseValue:
        as &&
        ((text) => {
          if (as === 'json') checkJsonElements(text)
          return parseTypedValue(text, as)
        }),
      format: input.choice('format', FILE_FORMATS),
      trim: input.flag('trim'),
      warnings: new InputWarnings(),
      columns: columnsOf(input.text('columns')),
      separator: separatorOf(input.text('separator')),
      encoding: input.text('encoding'),
      unchecked: input.flag('unchecked'),
      onHeader: (header) => {
        this.header = header
        const isChosen = keyspace !== undefined || input.flag('keyspace') || input.flag('dry-run')
        if (header.keyspace !== undefined && !isChosen) {
          throw invalid(
            `this is an export of the keyspace ${header.keyspace}`,
            `Say where its keys go: --keyspace ${header.keyspace}, or --keyspace default`,
          )
        }
        if (input.flag('stamps') && !header.stamps) {
          throw invalid('the file was exported without --stamps, so it contains no stamps')
        }
      },
    }
  }

  /** @throws CassioError CASSIO_INVALID if the input is not text, or is a truncated export. */
  static async open(
    path: string,
    { input, standardInput, keyspace }: VerbCall,
  ): Promise<FileSource> {
    const opened = await openInput(path, standardInput)
    const isFile = opened.totalBytes !== undefined
    if (isFile && !input.flag('unchecked')) await checkTail(path)
    return new FileSource(path, opened, input, keyspace)
  }

  records(): RecordBatches {
    return readRecords(this.opened.chunks, this.reading)
  }

  share(): number | undefined {
    const { totalBytes } = this.opened
    return totalBytes && this.opened.bytesRead() / totalBytes
  }

  async state(clusterId: string): Promise<CheckpointFile | undefined> {
    if (this.opened.totalBytes === undefined) return undefined
    const { input } = this
    const { format, separator, encoding, keyColumn, valueColumn, trim, columns } = this.reading
    const as = input.choice('as', VALUE_TYPES)
    const how: unknown[] = [format, separator, encoding, keyColumn, valueColumn, as]
    // A checkpoint is used only if it was written with the same options. `trim` and `columns` are
    // added only if given, so that checkpoints from older releases still match.
    if (trim || columns !== undefined) how.push(trim, columns)
    if (this.reading.layout?.given()) how.push(this.reading.layout.flags)
    const prefix = input.text('prefix') ?? ''
    const withStamps = input.flag('stamps')
    const terms = JSON.stringify([clusterId, prefix, withStamps, input.durationMs('ttl'), how])
    return CheckpointFile.of(this.path, terms, processClock.nowMs)
  }

  /** An export that was made with --prefix covers only the keys with that prefix. */
  scope(): string | Buffer {
    return this.header?.prefix === undefined ? '' : readKeyNotation(this.header.prefix)
  }

  isCopy(): boolean {
    return this.header !== undefined
  }

  exportedAtMs(): number | undefined {
    return this.header && Date.parse(this.header.exportedAt)
  }

  remarks(): readonly string[] {
    return this.reading.warnings.remarks()
  }
}
