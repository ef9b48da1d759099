import type { Disk } from '@cassiopeia/env'
import { type CassioError, type Hello, type NodeLoad, pack, unpack } from '@cassiopeia/protocol'
import { readRecord, type Watermark, Watermarks, writeRecord } from '@cassiopeia/storage'

/** While a node receives writes or new maps, its `DiskMark` rises this often. */
const RISE_EVERY_MS = 10_000
/** Without writes, changes are synced after this time, long before a record's counter wraps. */
const IDLE_SYNC_MS = 3_600_000
const RECENT_SUFFIX = '.recent'

export const OLD_COPY_TEXT =
  "this node's data directory is an old copy of itself, and lacks writes that it has acknowledged " +
  'since: at its next start it copies its data from the other replicas'

export interface KnownNode {
  readonly generation: number
  readonly load: NodeLoad
}

/** What a peer's handshake says about its disk. */
type PeerDisk = Pick<Hello, 'nodeId' | 'generation' | 'diskMark' | 'startedMs'>

/** The latest known state of a peer's disk. `startedMs` is 0 if it is unknown. */
type PeerMark = readonly [generation: number, mark: number, startedMs: number]

/** Releases up to 0.5.0 write and read only `mark`. */
interface MarkRecord {
  readonly mark: number
  readonly nodeId?: string
  readonly generation?: number
  readonly files?: readonly [string, Watermark][]
  readonly peers?: readonly [string, PeerMark][]
}

/**
 * The evidence by which a loss of data is noticed:
 *
 * - The `Watermarks` of this node's files reveal a single file that has lost something.
 * - A number, the mark, rises while the node receives writes. Other nodes learn it by gossip, and
 *   store it here. It reveals an old copy of a whole directory.
 *
 * The record `mark` is synced each time that the number rises. In between, `mark.recent` is written
 * once a second without a sync. It survives a kill, and is ignored if a power cut has torn it.
 */
export class DiskMark {
  /** Set before the first write. */
  nodeId = ''
  readonly watermarks: Watermarks
  /** The node's generation when the watermarks were stored. */
  readonly storedGeneration: number
  /** The number on the disk when this node started. */
  born: number
  /** The number on the disk now. */
  value: number
  private readonly peers: Map<string, PeerMark>
  private peerChanges = 0
  private storedChanges = -1
  private risenMs = Number.NEGATIVE_INFINITY
  private seenWrites = 0
  private isAdmitted = false
  private writing: Promise<void> | undefined

  private constructor(
    private readonly path: string,
    private readonly disk: Disk,
    { mark, generation = 0, files, peers }: MarkRecord,
  ) {
    this.watermarks = new Watermarks(path.replace(/.mark$/, ''), new Map(files))
    this.storedGeneration = generation
    this.peers = new Map(peers)
    this.born = mark
    this.value = mark
  }

  /** If both records are lost, the other nodes take the directory for an old copy. */
  static async open(path: string, disk: Disk, nodeId?: string): Promise<DiskMark> {
    const synced = (await readMark(disk, path, nodeId)) ?? { mark: 0 }
    const recent = await readMark(disk, path + RECENT_SUFFIX, nodeId)
    const isNewer =
      recent !== undefined &&
      recent.mark >= synced.mark &&
      (recent.generation ?? 0) >= (synced.generation ?? 0)
    return new DiskMark(path, disk, isNewer ? recent : synced)
  }

  /** Before the start: continues with a number that is at least `mark`. */
  raise(mark: number): void {
    this.value = Math.max(this.value, mark)
    this.born = this.value
  }

  /**
   * Called when a peer has accepted this start. Until then the number does not rise. Otherwise an
   * old copy that is cut off could reach the number that its peers know, and pass later.
   */
  onAdmitted(): void {
    if (!this.isAdmitted) this.risenMs = Number.NEGATIVE_INFINITY
    this.isAdmitted = true
  }

  /** Called once a second. @param writes A number that changes with each cell and map. */
  tick(nowMs: number, writes: number, generation: number): void {
    const hasWrites = writes !== this.seenWrites
    const isDue = nowMs >= this.risenMs + (hasWrites ? RISE_EVERY_MS : IDLE_SYNC_MS)
    if (this.writing !== undefined || !(this.isChanged || (isDue && hasWrites))) return
    if (isDue) {
      this.seenWrites = writes
      this.risenMs = nowMs
    }
    this.writing = this.write(generation, isDue).finally(() => {
      this.writing = undefined
    })
  }

  /** Call it before the first `tick` or after the last. With `generation`, it stores the watermarks. */
  async flush(generation?: number): Promise<void> {
    await this.writing
    if (generation !== undefined && this.isChanged) await this.write(generation, false)
    // The first tick must still sync them.
    this.storedChanges = -1
  }

  /** Remembers the marks that gossip has brought, and forgets nodes that are no members any more. */
  follow(members: readonly string[], heardOf: (id: string) => KnownNode | undefined): void {
    for (const id of members) this.hear(id, heardOf(id))
    if (this.peers.size <= members.length) return
    for (const id of this.peers.keys()) if (!members.includes(id)) this.peers.delete(id)
  }

  /** Whether a peer has started from an earlier state of its disk than this node has seen. */
  isOldCopy(peer: PeerDisk, heard: KnownNode | undefined): boolean {
    const { nodeId = '', generation = 0, diskMark, startedMs = 0 } = peer
    if (diskMark === undefined) return false
    this.hear(nodeId, heard)
    const [knownGeneration = 0, knownMark = 0, knownStartMs = 0] = this.peers.get(nodeId) ?? []
    const isOld =
      generation === knownGeneration
        ? knownStartMs !== 0 && startedMs !== knownStartMs
        : generation < knownGeneration || diskMark < knownMark
    if (!isOld) this.remember(nodeId, [generation, Math.max(diskMark, knownMark), startedMs])
    return isOld
  }

  private hear(id: string, heard: KnownNode | undefined): void {
    const [generation = 0, mark = 0, startedMs = 0] = this.peers.get(id) ?? []
    const heardMark = heard?.load.diskMark ?? -1
    // A lower mark comes from an old copy that a node without this knowledge has let in.
    if (heard === undefined || heard.generation < generation || heardMark < mark) return
    this.remember(id, [
      heard.generation,
      heardMark,
      heard.generation === generation ? startedMs : 0,
    ])
  }

  private remember(id: string, mark: PeerMark): void {
    if (this.peers.get(id)?.every((number, i) => number === mark[i])) return
    this.peers.set(id, mark)
    this.peerChanges += 1
  }

  private get isChanged(): boolean {
    return this.watermarks.changes + this.peerChanges !== this.storedChanges
  }

  private async write(generation: number, isSynced: boolean): Promise<void> {
    const changes = this.watermarks.changes + this.peerChanges
    const mark = this.value + Number(isSynced && this.isAdmitted)
    const record = {
      mark,
      nodeId: this.nodeId,
      generation,
      files: [...this.watermarks.byName],
      peers: [...this.peers],
    }
    try {
      await writeRecord(this.disk, this.path + (isSynced ? '' : RECENT_SUFFIX), pack(record), {
        isSynced,
      })
      this.value = mark
      // After a synced write, the next tick renews the other record, so that either one is enough.
      this.storedChanges = isSynced ? -1 : changes
    } catch {
      // A later tick tries again. Other parts of the node report a full or failing disk.
    }
  }
}

/** The node that wrote the record `mark`. A `mark.recent` may be left from a former node. */
export async function readMarkedId(disk: Disk, path: string): Promise<string | undefined> {
  return (await readAnyMark(disk, path))?.nodeId
}

/** Ignores the record of a former node: a `rejoin` of release 0.5.0 leaves `mark.recent` behind. */
async function readMark(
  disk: Disk,
  path: string,
  nodeId: string | undefined,
): Promise<MarkRecord | undefined> {
  const record = await readAnyMark(disk, path)
  return (record?.nodeId ?? nodeId) === nodeId ? record : undefined
}

async function readAnyMark(disk: Disk, path: string): Promise<MarkRecord | undefined> {
  const bytes = await readRecord(disk, path).catch((error: CassioError) => {
    if (error.code !== 'CASSIO_CORRUPT') throw error
    return undefined
  })
  return bytes && (unpack(bytes) as MarkRecord)
}
