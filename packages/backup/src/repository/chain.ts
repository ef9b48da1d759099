import { forEachLimited } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { damaged, isUnreadable } from './errors'
import type { Manifest } from './manifest'
import { manifestName, type PointName, packName, STREAMS } from './names'
import { type ChainListing, REQUESTS_MAX, type Repository, type Sizes } from './repository'
import { isSaved, readSavedFiles, type SavedFile, segmentsOf } from './saved-files'

export interface Point extends PointName {
  readonly manifest: Manifest
}

/** Calls `work` for each item, `limit` at a time. @throws the first error. */
export async function forEach<Item>(
  items: Iterable<Item> | AsyncGenerator<Item, void>,
  limit: number,
  work: (item: Item, index: number) => Promise<unknown>,
): Promise<void> {
  const iterator = Symbol.iterator in items ? items[Symbol.iterator]() : items
  const errors = await forEachLimited(iterator, limit, work)
  if (errors.length > 0) throw errors[0]
}

/**
 * A full backup and its increments, with their manifests. Each of these backups is a *point*. An
 * increment names its parent: usually the previous point, but two increments may share a parent.
 */
export class Chain {
  private constructor(
    readonly listing: ChainListing,
    /** The points by name; for an unreadable point, the error. */
    private readonly read: ReadonlyMap<string, Point | CassioError>,
  ) {}

  /** @param earlier The same chain, as it was loaded before. Its manifests are not read again. */
  static async load(repository: Repository, chain: string, earlier?: Chain): Promise<Chain> {
    const listing = await repository.listChain(chain)
    const read = new Map<string, Point | CassioError>()
    await forEach(listing.points, REQUESTS_MAX, async (point) => {
      const known = earlier?.read.get(point.name)
      try {
        const isKnown = known !== undefined && 'manifest' in known
        const manifest = isKnown ? known.manifest : await repository.manifest(point.name)
        checkPacks(point.name, manifest, listing.sizes)
        read.set(point.name, { ...point, manifest })
      } catch (error) {
        if (!isUnreadable(error)) throw error
        read.set(point.name, error)
      }
    })
    return new Chain(listing, read)
  }

  /** Returns a point, or an error if its manifest is unreadable or a data object is missing. */
  point(name: string): Point | CassioError {
    return this.read.get(name) ?? damaged(manifestName(name), 'is missing')
  }

  /**
   * The points that are needed to restore point `name`: the full backup first, and `name` last.
   * @throws CassioError the errors that `point` returns.
   */
  pathTo(name: string): Point[] {
    const path: Point[] = []
    for (let next: string | undefined = name; next !== undefined; ) {
      const point = this.point(next)
      if (!('manifest' in point)) throw point
      const child = path.at(-1)
      if (child !== undefined && child.number !== point.number + 1) {
        throw damaged(manifestName(child.name), 'names a wrong parent')
      }
      path.push(point)
      next = point.manifest.parent
    }
    return path.reverse()
  }
}

/** The large files that these points name, by the id of their upload. */
export async function filesOf(
  repository: Repository,
  path: readonly Point[],
): Promise<Map<string, SavedFile>> {
  const lists: SavedFile[][] = path.map(() => [])
  await forEach(path, REQUESTS_MAX, async ({ name, manifest }, i) => {
    for await (const file of readSavedFiles(repository, name, manifest)) lists[i]!.push(file)
  })
  const files = new Map<string, SavedFile>()
  addFiles(files, lists.flat())
  return files
}

/** Adds a later point's files. If that point failed to copy a file, the earlier copy stays. */
export function addFiles(files: Map<string, SavedFile>, later: readonly SavedFile[]): void {
  for (const file of later) {
    if (isSaved(file) || files.get(file.upload)?.sha256 !== file.sha256) {
      files.set(file.upload, file)
    }
  }
}

/** @throws CassioError CASSIO_CORRUPT if a part of a large file is missing or of a wrong size. */
export function checkSegments(line: string, file: SavedFile, sizes: Sizes): void {
  for (const { name, bytes } of segmentsOf(line, file)) checkSize(name, bytes, sizes)
}

function checkPacks(point: string, { packs }: Manifest, sizes: Sizes): void {
  for (const stream of STREAMS) {
    for (const [i, { bytes }] of packs[stream].entries()) {
      checkSize(packName(point, stream, i), bytes, sizes)
    }
  }
}

function checkSize(name: string, bytes: number, sizes: Sizes): void {
  const found = sizes.get(name)
  if (found === undefined) throw damaged(name, 'is missing')
  if (found !== bytes) throw damaged(name, `has ${found} bytes instead of ${bytes}`)
}
