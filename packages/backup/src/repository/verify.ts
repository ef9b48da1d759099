import { type CassioError, packedCellsFault } from '@cassiopeia/protocol'
import { Chain, checkSegments, forEach, type Point } from './chain'
import { damaged, isDamage, isUnreadable, undefinedIfUnreadable } from './errors'
import { FilesInPlace, type InPlaceCheck, type InPlaceReport } from './files-in-place'
import { type Manifest, packBytesOf } from './manifest'
import type { PointName } from './names'
import { packReaders, readStream } from './packs'
import type { Repository, Sizes } from './repository'
import { readSavedFiles, segmentsOf } from './saved-files'

/** The limit on concurrent reads of segments (parts of large files). Each takes up to 24 MiB. */
const SEGMENT_READS_MAX = 4

export interface CheckedPoint extends PointName {
  /** Describes the point (backup). Absent if it cannot be read. */
  readonly manifest?: Manifest | undefined
  /** The size of the point's data objects in the bucket, without the copies of large files. */
  readonly packBytes: number
  /** Why the point cannot be restored. The cause may lie in an earlier point of its chain. */
  readonly problem?: CassioError | undefined
  /** The result of `CheckOptions.inPlace`. Absent if the point has left no files in place. */
  readonly inPlace?: InPlaceReport | undefined
}

export interface CheckOptions {
  /**
   * Reads every byte. Otherwise only the manifests and the sizes of the data objects are checked.
   * The sizes of the copies of large files are then checked only for the latest chain of backups.
   */
  readonly readsAll?: boolean | undefined
  /** With `readsAll`: checks the files that were left in the cluster's own bucket. */
  readonly inPlace?: InPlaceCheck | undefined
  readonly onRead?: ((bytes: number) => void) | undefined
  /** With `readsAll`: gets the error of each unreadable data object. A point names only one. */
  readonly onUnreadable?: ((error: CassioError) => void) | undefined
}

/**
 * Checks each point of a line (one cluster's backups), oldest first, and yields it with its
 * problem, if any. A point that retention deletes meanwhile is left out.
 * @throws CassioError the bucket's errors.
 */
export async function* checkPoints(
  repository: Repository,
  line: string,
  { readsAll = false, inPlace: check, onRead = () => {}, onUnreadable }: CheckOptions = {},
): AsyncGenerator<CheckedPoint, void> {
  const reader = new PointReader(repository, onRead, onUnreadable)
  const lastChain = readsAll ? undefined : (await repository.latestPoint(line))?.chain
  for (const { name } of await repository.chains(line)) {
    const files = new FilesInPlace()
    const chain = await Chain.load(repository, name)
    const problems = new Map<string, CassioError | undefined>()
    for (const point of chain.listing.points) {
      const found = chain.point(point.name)
      const manifest = 'manifest' in found ? found.manifest : undefined
      let problem = problems.get(manifest?.parent ?? '')
      try {
        const own = readsAll ? await reader.read(point, manifest, files) : undefined
        const path = chain.pathTo(point.name)
        if (problem === undefined && own !== undefined) throw own
        if (name === lastChain && problem === undefined) await reader.findSegments(path.at(-1)!)
      } catch (error) {
        if (!isUnreadable(error)) throw error
        problem = error
        if (isDamage(error) && !(await repository.has(point.name))) continue
      }
      problems.set(point.name, problem)
      const needed = problem === undefined ? files.needed() : []
      const inPlace = needed.length > 0 ? await check?.check(needed) : undefined
      const packBytes = manifest ? packBytesOf(manifest) : 0
      yield { ...point, manifest, packBytes, problem, inPlace }
    }
  }
}

/** Reads every byte that a restore of the point needs. @throws CassioError the bucket's errors. */
export async function isIntact(repository: Repository, { name, chain }: Point): Promise<boolean> {
  const reader = new PointReader(repository, () => {}, undefined)
  try {
    for (const each of (await Chain.load(repository, chain)).pathTo(name)) {
      if (await reader.read(each, each.manifest, new FilesInPlace())) return false
    }
    return true
  } catch (error) {
    return undefinedIfUnreadable(error) ?? false
  }
}

/** Reads all bytes of points, and each segment only once. */
class PointReader {
  /** The segments that were read, each with its error, if any. */
  private readonly checked = new Map<string, CassioError | undefined>()
  private segments: Sizes | undefined

  constructor(
    private readonly repository: Repository,
    private readonly onRead: (bytes: number) => void,
    private readonly onUnreadable: CheckOptions['onUnreadable'],
  ) {}

  /** Checks that a point's segments exist. Segments are listed once, so newer ones are missed. */
  async findSegments({ name, line, manifest }: Point): Promise<void> {
    for await (const file of readSavedFiles(this.repository, name, manifest)) {
      this.segments ??= await this.repository.listSegments(line)
      checkSegments(line, file, this.segments)
    }
  }

  /**
   * Reads all objects of a point, even after one has failed. Returns the first error.
   * @param known The manifest. `Chain` withholds it if a data object is missing.
   */
  async read(
    { name, line }: PointName,
    known: Manifest | undefined,
    files: FilesInPlace,
  ): Promise<CassioError | undefined> {
    const { repository, checked, onRead } = this
    const manifest = known ?? (await repository.manifest(name).catch(undefinedIfUnreadable))
    if (manifest === undefined) return undefined
    let first: CassioError | undefined
    const report = (error: unknown) => {
      if (!isUnreadable(error)) throw error
      this.onUnreadable?.(error)
      first ??= error
      return error
    }
    for (const stream of ['records', 'cells'] as const) {
      for (const pack of packReaders(repository, name, stream, manifest.packs[stream])) {
        try {
          for await (const { bytes } of readStream([pack])) {
            const fault = packedCellsFault(bytes)
            if (fault !== undefined) throw damaged(pack.name, `has invalid cells: ${fault}`)
            files.addCells(bytes)
          }
        } catch (error) {
          report(error)
        }
        onRead(pack.entry.bytes)
      }
    }
    const segments = async function* () {
      for await (const file of readSavedFiles(repository, name, manifest)) {
        files.addFile(file)
        yield* segmentsOf(line, file)
      }
    }
    await forEach(segments(), SEGMENT_READS_MAX, async (segment) => {
      if (!checked.has(segment.name)) {
        checked.set(
          segment.name,
          await repository.readObject(segment).then(() => undefined, report),
        )
        onRead(segment.bytes)
      }
      first ??= checked.get(segment.name)
    }).catch(report)
    return first
  }
}
