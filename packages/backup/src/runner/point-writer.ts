import type { CellPage } from '../cells/cell-source'
import { shareBelow } from '../cells/keyspace-cells'
import type { Cut } from '../cut/cut'
import { forEach } from '../repository/chain'
import { encodeManifest, type Manifest, type PackEntry, versionOf } from '../repository/manifest'
import { manifestName, type PointName, type Stream } from '../repository/names'
import { PackWriter } from '../repository/packs'
import { REQUESTS_MAX, type Repository, type Sizes } from '../repository/repository'
import {
  encodeSavedFiles,
  type FileContent,
  isSaved,
  type SavedFile,
} from '../repository/saved-files'
import { CellSurvey } from './cell-survey'
import { FileCopier } from './file-copier'
import type { LiveCluster } from './live-cluster'
import { PinnedFiles } from './pinned-files'

/** Pages of cells are joined into blocks of at least this size, which compress better. */
const BLOCK_BYTES_MIN = 256 * 1024
const FILES_PER_BLOCK = 4_096

export interface BackupProgress {
  readonly point: PointName
  readonly step: 'cells' | 'files'
  /** The bytes of this step so far, before compression. */
  readonly bytes: number
  /** How much of this step is done, from 0 to 1. */
  readonly share: number
}

export interface PointWriterOptions {
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined
  /** Leaves a file "in place", uncopied, if the cluster has moved its content to a bucket. */
  readonly leavesFilesInPlace?: boolean | undefined
  /** The size of packs, the objects that hold a backup's cells. Tests make it small. */
  readonly packBytes?: number | undefined
}

/** The files whose content a point (one backup) lacks, each by its SHA-256. */
export interface LeftOut {
  /** Deleted since the snapshot, with content only in the nodes' bucket. They count as in place. */
  readonly inBucket: string[]
  readonly damaged: string[]
}

/** The copies of files that the repository already has. */
export interface EarlierFiles {
  /** The files that this point's ancestors list: its full backup and the earlier increments. */
  inChain(): Promise<ReadonlyMap<string, SavedFile>>
  readonly segmentsOf: (upload: string) => Promise<Sizes>
}

/** Writes the objects of one point. Call `saveCells`, `saveFiles` and `saveManifest` in order. */
export class PointWriter {
  readonly leftOut: LeftOut = { inBucket: [], damaged: [] }
  copiedFileBytes = 0
  /** The large files that the point adds to its chain. */
  private readonly files: SavedFile[] = []
  private inPlaceCount = 0
  private readonly survey = new CellSurvey()
  private readonly packs: Record<Stream, PackEntry[]> = { records: [], cells: [], uploads: [] }

  constructor(
    private readonly repository: Repository,
    private readonly cut: Cut,
    private readonly point: PointName,
    private readonly options: PointWriterOptions = {},
  ) {}

  async saveCells(): Promise<void> {
    const { cut, survey } = this
    await this.savePages('records', cut.records(), (page) => survey.addRecords(page))
    await this.savePages('cells', cut.cells({ withoutFileContent: true }), (page) => {
      survey.addCells(page)
      const share = shareBelow(cut, page.lastPartition)
      this.options.onProgress?.({
        point: this.point,
        step: 'cells',
        bytes: survey.cellBytes,
        share,
      })
    })
  }

  /** Copies the new large files. After this step the cut (the snapshot) may be closed. */
  async saveFiles(cluster: Pick<LiveCluster, 'readFile'>, earlier: EarlierFiles): Promise<void> {
    const { repository, survey, files, point } = this
    const wanted: FileContent[] = []
    for (const file of await this.newFiles(earlier)) {
      const isInPlace = this.options.leavesFilesInPlace === true && survey.isInBucket(file)
      if (isInPlace) files.push({ ...file, segments: [], isInPlace })
      else wanted.push(file)
    }
    this.inPlaceCount = files.length
    const total = wanted.reduce((sum, { size }) => sum + size, 0)
    let bytes = 0
    const onSaved = (more: number) => {
      bytes += more
      this.options.onProgress?.({ point, step: 'files', bytes, share: bytes / total })
    }
    const pinned = new PinnedFiles(this.cut.whole)
    const { segmentsOf } = earlier
    const copier = new FileCopier(repository, cluster, pinned, point.line, segmentsOf, onSaved)
    await forEach(wanted, REQUESTS_MAX, async (file) => {
      const saved = await copier.save(file)
      const isLeftOut = typeof saved === 'string'
      if (isLeftOut && saved !== 'absent') this.leftOut[saved].push(file.sha256)
      files.push({ ...file, segments: isLeftOut ? [] : saved, isInPlace: saved === 'inBucket' })
    })
    this.copiedFileBytes = copier.copiedBytes
    await this.saveStream('uploads', async (writer) => {
      for (let from = 0; from < files.length; from += FILES_PER_BLOCK) {
        const block = encodeSavedFiles(files.slice(from, from + FILES_PER_BLOCK))
        await writer.add({ bytes: block, firstPartition: 0, lastPartition: 0 })
      }
    })
  }

  /** Commits the point. If this rejects, the point may exist anyway, and is then complete. */
  async saveManifest(
    facts: Pick<Manifest, 'parent' | 'lineage' | 'lastNoted' | 'clockAheadMs'>,
  ): Promise<Manifest> {
    const { clusterId, takenAtMs, featureLevel, access, partitionBits, next, only } = this.cut
    const { cellCount, cellBytes, valueBytesMax } = this.survey
    const files = this.files.filter(({ segments }) => segments.length > 0)
    const manifest: Manifest = {
      clusterId,
      takenAtMs,
      featureLevel,
      access,
      partitionBits,
      next,
      only,
      ...facts,
      lacking: this.cut.lacking,
      ...(this.cut.cqlSchemas && { cqlSchemas: this.cut.cqlSchemas }),
      damagedFileCount: this.leftOut.damaged.length || undefined,
      ...(this.cut.keyspaces?.length && { keyspaces: this.cut.keyspaces }),
      cellCount,
      cellBytes,
      valueBytesMax,
      fileCount: files.length,
      fileBytes: files.reduce((sum, { size }) => sum + size, 0),
      inPlaceCount: this.inPlaceCount,
      packs: this.packs,
    }
    const name = manifestName(this.point.name)
    await this.repository.writeObject({ name }, encodeManifest(manifest), versionOf(manifest))
    return manifest
  }

  /** Returns the files to copy: new files, and uncopied ones that are no longer in the bucket. */
  private async newFiles(earlier: EarlierFiles): Promise<FileContent[]> {
    const { survey } = this
    const inChain = await earlier.inChain()
    const files = new Map<string, FileContent>()
    // Retry damaged files: repair may bring their chunks back without changing their records.
    for (const [upload, known] of inChain) if (!isSaved(known)) files.set(upload, known)
    for (const upload of survey.copies.keys()) {
      const known = inChain.get(upload)
      if (known?.isInPlace && !survey.isInBucket(known)) files.set(upload, known)
    }
    for (const [upload, file] of survey.files) {
      const known = inChain.get(upload)
      if (known?.sha256 !== file.sha256 || !isSaved(known)) files.set(upload, file)
    }
    return [...files.values()]
  }

  private savePages(
    stream: Stream,
    pages: AsyncIterable<CellPage>,
    onPage: (page: CellPage) => void,
  ): Promise<void> {
    return this.saveStream(stream, async (writer) => {
      const waiting: CellPage[] = []
      let bytes = 0
      const flush = () => {
        const joined = waiting.splice(0)
        const { cells, firstPartition } = joined[0]!
        bytes = 0
        return writer.add({
          bytes: joined.length === 1 ? cells : Buffer.concat(joined.map((page) => page.cells)),
          firstPartition,
          lastPartition: joined.at(-1)!.lastPartition,
        })
      }
      const bytesMin = Math.min(BLOCK_BYTES_MIN, this.options.packBytes ?? Infinity)
      for await (const page of pages) {
        onPage(page)
        waiting.push(page)
        bytes += page.cells.length
        if (bytes >= bytesMin) await flush()
      }
      if (waiting.length > 0) await flush()
    })
  }

  private async saveStream(stream: Stream, fill: (writer: PackWriter) => Promise<void>) {
    const writer = new PackWriter(this.repository, this.point.name, stream, this.options.packBytes)
    try {
      await fill(writer)
      this.packs[stream] = await writer.finish()
    } finally {
      await writer.settle()
    }
  }
}
