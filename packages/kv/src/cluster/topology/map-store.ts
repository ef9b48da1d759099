import type { Disk } from '@cassiopeia/env'
import { isDiskFull } from '@cassiopeia/env'
import {
  type CassioError,
  type ClusterMap,
  decodeClusterMap,
  encodeClusterMap,
  featureLevelOf,
  invariant,
} from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import { asDiskFailure } from '../../base/common/disk-failure'

export interface MapStoreOwner {
  /** Writes a feature level into the store's manifest, unless it is there. */
  storeLevel(level: number): Promise<void>
  /** The map is durable, and is used from now on. */
  onMap(map: ClusterMap): void
  /** The map is committed, but does not fit on the disk. An older one stays in use. */
  onUnstoredMap(map: ClusterMap): void
  onFatal(error: CassioError): void
}

/**
 * This node's cluster map. A new map is written to disk before it is used, and only newer maps
 * replace it. Before the map, its feature level is written to the cell store's manifest. Existing
 * members stored the level when it rose, but a node that founds or joins a cluster has not yet.
 */
export class MapStore {
  /** The map in use. */
  map: ClusterMap | undefined
  /** The map that is being written; undefined if there is none. */
  private next: ClusterMap | undefined
  /** The map that did not fit on the disk. */
  private unwritten: ClusterMap | undefined
  private writing: Promise<void> | undefined
  private closed = false

  constructor(
    private readonly path: string,
    private readonly disk: Disk,
    private readonly owner: MapStoreOwner,
  ) {}

  /** Reads the map on disk, if there is one. @throws CassioError CASSIO_CORRUPT, RangeError. */
  async read(): Promise<ClusterMap | undefined> {
    const bytes = await readRecord(this.disk, this.path)
    if (bytes === undefined) return undefined
    const map = decodeClusterMap(bytes)
    // The manifest may have been restored from an older copy, with a lower level.
    await this.owner.storeLevel(featureLevelOf(map))
    return map
  }

  /**
   * Resolves when the maps received so far are on disk. A drained node gets its last map just
   * before its removal, and needs that map to prove that it has handed its data over.
   */
  close(): Promise<void> | undefined {
    this.closed = true
    return this.writing
  }

  /** The map that is being written; otherwise the one in use. */
  get latest(): ClusterMap | undefined {
    return this.next ?? this.map
  }

  /** Like `latest`, but also a map that did not fit on the disk. Further changes apply to it. */
  get newestReceived(): ClusterMap | undefined {
    const { unwritten } = this
    return unwritten !== undefined && unwritten.epoch > this.epoch ? unwritten : this.latest
  }

  get epoch(): number {
    return this.latest?.epoch ?? 0
  }

  /**
   * Makes a map durable and uses it, unless this node already has one at least as new. Resolves
   * when such a map is in use, or the node has failed.
   */
  async keep(map: ClusterMap): Promise<void> {
    if (map.epoch > this.epoch && !this.closed) {
      const known = this.newestReceived
      this.next = known !== undefined && known.epoch > map.epoch ? known : map
      this.writing ??= this.write()
    }
    await this.writing
  }

  /** Tries again to write a map that did not fit. A single node has no peer to resend it. */
  tick(): void {
    const { unwritten } = this
    this.unwritten = undefined
    if (unwritten !== undefined) void this.keep(unwritten)
  }

  private async write(): Promise<void> {
    while (this.next !== undefined) {
      const map = this.next
      invariant(map.epoch > (this.map?.epoch ?? 0), 'only a newer map replaces the one on disk')
      try {
        await this.owner.storeLevel(featureLevelOf(map))
        await writeRecord(this.disk, this.path, encodeClusterMap(map))
      } catch (error) {
        this.unwritten = this.next
        this.next = undefined
        this.writing = undefined
        // On a full disk, the node keeps the map in use.
        const { code, cause } = error as CassioError
        const reason = code === 'CASSIO_DISK_FULL' ? cause : error
        if (isDiskFull(reason) && this.map !== undefined) {
          if (!this.closed) this.owner.onUnstoredMap(this.unwritten!)
          return
        }
        const failure = asDiskFailure(reason, 'the cluster map cannot be written')
        if (!this.closed) this.owner.onFatal(failure as CassioError)
        return
      }
      if (this.next === map) this.next = undefined
      if (this.closed) this.map = map
      else this.use(map)
    }
    // Nothing is awaited between the last check of `next` and this line, so no map is missed.
    this.writing = undefined
  }

  /** Uses a map that is on disk. */
  use(map: ClusterMap): void {
    this.map = map
    this.owner.onMap(map)
  }
}
