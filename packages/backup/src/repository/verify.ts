import { type CassioError, packedCellsFault } from '@cassiopeia/protocol'
import { Chain, forEach, type Point } from './chain'
import { damaged, isDamage, isUnreadable } from './errors'
import { type Manifest, packBytesOf } from './manifest'
import type { PointName } from './names'
import { packReaders, readStream } from './packs'
import type { Repository } from './repository'
import { readSavedFiles, segmentsOf } from './saved-files'

/** Segments that are read at the same time. Each takes up to three times 8 MiB. */
const SEGMENT_READS_MAX = 4

export interface CheckedPoint extends PointName {
  /** Absent if it cannot be read. */
  readonly manifest?: Manifest | undefined
  /** The size of the point's packs in the bucket. */
  readonly packBytes: number
  /** Why it cannot be restored. The cause may lie in an earlier point of its chain. */
  readonly problem?: CassioError | undefined
}

export interface CheckOptions {
  /** Reads every byte. Without it, only the manifests and the sizes of packs are checked. */
  readonly readsAll?: boolean | undefined
  readonly onRead?: ((bytes: number) => void) | undefined
}

/**
 * Yields the points of a cluster from the oldest, each with what is wrong with it. A point that
 * retention deletes meanwhile is left out.
 * @throws CassioError as the bucket does.
 */
export async function* checkPoints(
  repository: Repository,
  cluster: string,
  { readsAll = false, onRead = () => {} }: CheckOptions = {},
): AsyncGenerator<CheckedPoint, void> {
  const reader = new PointReader(repository, onRead)
  for (const { name } of await repository.chains(cluster)) {
    const chain = await Chain.load(repository, name)
    const problems = new Map<string, CassioError | undefined>()
    for (const point of chain.listing.points) {
      const found = chain.point(point.name)
      const manifest = 'manifest' in found ? found.manifest : undefined
      let problem = problems.get(manifest?.parent ?? '')
      try {
        const path = chain.pathTo(point.name)
        if (readsAll && problem === undefined) await reader.read(path.at(-1)!)
      } catch (error) {
        if (!isUnreadable(error)) throw error
        problem = error
        if (isDamage(error) && !(await repository.has(point.name))) continue
      }
      problems.set(point.name, problem)
      yield { ...point, manifest, packBytes: manifest ? packBytesOf(manifest) : 0, problem }
    }
  }
}

/** Reads all bytes of points, and each segment only once. */
class PointReader {
  private readonly intact = new Set<string>()

  constructor(
    private readonly repository: Repository,
    private readonly onRead: (bytes: number) => void,
  ) {}

  async read({ name, cluster, manifest }: Point): Promise<void> {
    const { repository, intact, onRead } = this
    for (const stream of ['records', 'cells'] as const) {
      for (const pack of packReaders(repository, name, stream, manifest.packs[stream])) {
        for await (const { bytes } of readStream([pack])) {
          const fault = packedCellsFault(bytes)
          if (fault !== undefined) throw damaged(pack.name, `has invalid cells: ${fault}`)
        }
        onRead(pack.entry.bytes)
      }
    }
    async function* unreadSegments() {
      for await (const file of readSavedFiles(repository, name, manifest)) {
        yield* segmentsOf(cluster, file).filter((segment) => !intact.has(segment.name))
      }
    }
    await forEach(unreadSegments(), SEGMENT_READS_MAX, async (segment) => {
      await repository.readObject(segment)
      intact.add(segment.name)
      onRead(segment.bytes)
    })
  }
}
