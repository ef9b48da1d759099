import { cellSize, invariant } from '@cassiopeia/protocol'
import { partitionOfCell } from '../cells/cell-pages'
import type { CellPage, CellSource } from '../cells/cell-source'
import { pagesIn } from '../cells/keyspace-cells'
import { mergeSources } from '../cells/merge-sources'
import type { Scratch } from '../cells/scratch'
import { Chain, checkSegments, filesOf, type Point } from './chain'
import { damaged } from './errors'
import type { Manifest } from './manifest'
import { manifestName, type PointName } from './names'
import { packReaders, readStream } from './packs'
import type { Repository } from './repository'
import { readChunks } from './saved-files'
import type { SavedPoint } from './saved-point'

/**
 * Opens a point (one backup) for reading. Checks the encryption key, and the manifests of the
 * point's full backup and increments. Also checks that each object they list exists with the right
 * size. An object's bytes are checked when it is read.
 *
 * @param scratch Holds merged increments if there are many.
 * @param options With `skipsLostFiles`, a file whose copy is missing counts as not saved.
 * @throws CassioError CASSIO_CORRUPT; CASSIO_CONFIG for a wrong key; the bucket's errors.
 */
export async function openPoint(
  repository: Repository,
  { name, chain, line }: PointName,
  scratch: Scratch,
  { skipsLostFiles = false }: { readonly skipsLostFiles?: boolean } = {},
): Promise<SavedPoint> {
  const path = (await Chain.load(repository, chain)).pathTo(name)
  const files = await filesOf(repository, path)
  if (files.size > 0) {
    const sizes = await repository.listSegments(line)
    for (const file of files.values()) {
      try {
        checkSegments(line, file, sizes)
      } catch (damage) {
        if (!skipsLostFiles) throw damage
        files.delete(file.upload)
      }
    }
  }
  const manifests = path.map(({ manifest }) => manifest)
  const last = manifests.at(-1)!
  const { clusterId, takenAtMs, featureLevel, access, partitionBits, keyspaces, only } = last
  const firsts = (keyspaces ?? []).map(({ id }) => ({ id, at: lastWhole(id, manifests, name) }))
  const sources = path.map((point, i) => {
    const ids = firsts.filter(({ at }) => at <= i).map(({ id }) => id)
    // When one keyspace is backed up, each point saves only the live batch records from keyspace 0.
    // Those of earlier points are skipped, because their batches may have been finished since.
    const hasOldRecords = only !== undefined && firsts.length > 0 && i < path.length - 1
    return cellsOf(repository, point, new Set(hasOldRecords ? ids : [0, ...ids]))
  })
  const merged = mergeSources(sources, scratch)
  const fileOf = (upload: Buffer) => files.get(upload.toString('hex'))
  const hasFile = (upload: Buffer) => (fileOf(upload)?.segments.length ?? 0) > 0
  return {
    name,
    clusterId,
    takenAtMs,
    featureLevel,
    access,
    partitionBits,
    keyspaces,
    only,
    lacking: last.lacking,
    cqlSchemas: last.cqlSchemas,
    clockAheadMs: last.clockAheadMs,
    hasFile,
    bytes: manifests.reduce((sum, { cellBytes, fileBytes }) => sum + cellBytes + fileBytes, 0),
    fileBytes: manifests.reduce((sum, { fileBytes }) => sum + fileBytes, 0),
    valueBytesMax: manifests.reduce((most, each) => Math.max(most, each.valueBytesMax), 0),
    records: () => merged.records(),
    cells: (options) => merged.cells(options),
    hasFilesInPlace: manifests.some(({ inPlaceCount }) => inPlaceCount > 0),
    isInPlace: (upload) => fileOf(upload)?.isInPlace === true,
    chunksOf: (upload) => {
      invariant(hasFile(upload), 'only a saved file is read')
      return readChunks(repository, line, fileOf(upload)!)
    },
  }
}

/** Returns the index of the last point that saved the keyspace in full, not as an increment. */
function lastWhole(id: number, manifests: readonly Manifest[], name: string): number {
  for (let at = manifests.length - 1; at >= 0; at -= 1) {
    const saved = manifests[at]!.keyspaces?.find((each) => each.id === id)
    if (saved === undefined) break
    if (saved.isWhole) return at
  }
  throw damaged(manifestName(name), 'continues a keyspace that its chain lacks')
}

/** The cells that one point itself saved in these keyspaces, without those of earlier points. */
function cellsOf(
  repository: Repository,
  { name, manifest }: Point,
  ids: ReadonlySet<number>,
): CellSource {
  const { partitionBits, packs } = manifest
  async function* pages(
    stream: 'records' | 'cells',
    from = 0,
    to = Infinity,
  ): AsyncGenerator<CellPage> {
    const readers = packReaders(repository, name, stream, packs[stream])
    for await (const { bytes, ...partitions } of readStream(readers, from, to)) {
      let { firstPartition } = partitions
      let at = 0
      while (firstPartition < from) {
        at += cellSize(bytes, at)
        firstPartition = partitionOfCell(bytes, at, partitionBits)
      }
      yield { ...partitions, cells: bytes.subarray(at), firstPartition }
    }
  }
  return {
    partitionBits,
    records: () => pages('records'),
    cells: (options) =>
      pagesIn(ids, pages('cells', options?.fromPartition, options?.toPartition), partitionBits),
  }
}
