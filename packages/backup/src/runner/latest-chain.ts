import { formatTime } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { addFiles, Chain, checkSegments, filesOf, type Point } from '../repository/chain'
import { isOutOfReach, isRefusal, isUnreadable } from '../repository/errors'
import type { PointName } from '../repository/names'
import type { Repository } from '../repository/repository'
import type { SavedFile } from '../repository/saved-files'

/**
 * A chain (a full backup and its increments) lasts just under a day. So a backup that runs every
 * night always begins a new chain, even if it starts a little early.
 */
const CHAIN_MS = (24 * 60 - 10) * 60_000
/** The most points (backups) in a chain: a day at one per minute. A restore merges them all. */
const CHAIN_POINTS_MAX = 1_440

/** What a cluster's next point builds on. */
export interface Base {
  /** The number that a new chain would get. */
  readonly chainNumber: number
  readonly latestAtMs?: number | undefined
  /** The latest full backup, if the objects of its chain are all there. */
  readonly intactFull?: PointName | undefined
  /** The points of the chain to continue, or why a new one must begin. */
  readonly path: readonly Point[] | string
}

export interface BaseOptions {
  readonly nowMs: number
  readonly isFull: boolean
  readonly leavesFilesInPlace: boolean
  /** If set, only the keyspace with this name is backed up. */
  readonly only?: string | undefined
}

/**
 * Finds the chain that the next point continues. It lists the bucket each time, because another
 * backup process may have written there, and caches only what never changes.
 */
export class LatestChain {
  private chain: Chain | undefined
  private files: { readonly upTo: string; readonly all: Map<string, SavedFile> } | undefined

  /** @throws WrongKey, unless `isFull` is set; errors of `checkSameKeyspaces` and the bucket. */
  async find(repository: Repository, line: string, options: BaseOptions): Promise<Base> {
    const chains = await repository.chains(line)
    const chainNumber = (chains.at(-1)?.number ?? 0) + 1
    const forcedFull = options.isFull ? { chainNumber, path: 'it was asked for' } : undefined
    for (const { name } of chains.reverse()) {
      const chain = await Chain.load(repository, name, this.chain)
      const latest = chain.listing.points.at(-1)
      if (latest === undefined) continue
      this.chain = chain
      const point = chain.point(latest.name)
      if ('manifest' in point) checkSameKeyspaces(point.manifest.only, options.only)
      const base = { chainNumber, latestAtMs: latest.takenAtMs }
      try {
        const path = chain.pathTo(latest.name)
        await this.checkFiles(repository, line, path)
        return {
          ...(forcedFull ?? { ...base, path: whyNewChain(path, options) ?? path }),
          intactFull: path[0],
        }
      } catch (error) {
        const isLost = forcedFull === undefined ? isOutOfReach : isUnreadable
        if (!isLost(error) && !isRefusal(error)) throw error
        return forcedFull ?? { ...base, path: error.message }
      }
    }
    return forcedFull ?? { chainNumber, path: 'it is the first of this cluster at this address' }
  }

  /** The large files of these points. */
  async filesOf(repository: Repository, path: readonly Point[]): Promise<Map<string, SavedFile>> {
    const knownAt = path.findIndex(({ name }) => name === this.files?.upTo)
    const later = await filesOf(repository, path.slice(knownAt + 1))
    const all = knownAt < 0 ? later : this.files!.all
    if (knownAt >= 0) addFiles(all, [...later.values()])
    this.files = path.length === 0 ? undefined : { upTo: path.at(-1)!.name, all }
    return all
  }

  /** An increment does not copy the files of its chain again, so their copies must still exist. */
  private async checkFiles(repository: Repository, line: string, path: readonly Point[]) {
    const files = await this.filesOf(repository, path)
    if (files.size === 0) return
    const sizes = await repository.listSegments(line)
    for (const file of files.values()) checkSegments(line, file, sizes)
  }
}

/**
 * Checks that a new backup covers the same keyspaces as the saved backups. It must, because
 * retention deletes old chains once a later chain exists.
 * @throws CassioError CASSIO_CONFIG.
 */
function checkSameKeyspaces(saved: string | undefined, wanted: string | undefined): void {
  if (saved === wanted) return
  const what = saved === undefined ? 'all keyspaces' : `only the keyspace ${saved}`
  const option = saved === undefined ? 'leave out --keyspace' : `give --keyspace ${saved}`
  const advice = `Choose another address, or ${option}.`
  throw new CassioError('CASSIO_CONFIG', `the backups at this address have ${what}`, { advice })
}

function whyNewChain(path: readonly Point[], options: BaseOptions): string | undefined {
  const { takenAtMs } = path[0]!
  if (Math.abs(options.nowMs - takenAtMs) >= CHAIN_MS) {
    return `the last full one is from ${formatTime(takenAtMs)}, and a chain lasts a day`
  }
  if (path.length >= CHAIN_POINTS_MAX) return `the chain has ${path.length} restore points`
  const hasFilesInPlace = path.some(({ manifest }) => manifest.inPlaceCount > 0)
  if (hasFilesInPlace && !options.leavesFilesInPlace) return 'the chain has left files in place'
  return undefined
}
