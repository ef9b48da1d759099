import type { Disk } from '@cassiopeia/env'
import { CassioError, type Hello, type NodeLoad, pack, unpack } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'

/** While a node receives writes, its `DiskMark` rises this often. */
const RISE_EVERY_MS = 10_000

/**
 * A number on a node's disk that rises while the node receives writes. Other nodes learn it by
 * gossip. If a node comes back with a lower number, its disk is an old copy, and lacks writes that
 * the node has acknowledged.
 */
export class DiskMark {
  private risenMs = 0
  private seenWrites = 0
  private isWriting = false

  private constructor(
    private readonly path: string,
    private readonly disk: Disk,
    /** The number on the disk when this node started. */
    readonly born: number,
    /** The number on the disk now. */
    public value: number,
  ) {}

  static async open(path: string, disk: Disk): Promise<DiskMark> {
    const bytes = await readRecord(disk, path)
    const record = bytes && (unpack(bytes) as { readonly mark: number })
    const value = record?.mark ?? 0
    return new DiskMark(path, disk, value, value)
  }

  /** Called with each heartbeat. @param writes The number of cells written since the start. */
  tick(nowMs: number, writes: number): void {
    if (this.isWriting || writes === this.seenWrites || nowMs < this.risenMs + RISE_EVERY_MS) return
    this.seenWrites = writes
    this.risenMs = nowMs
    this.isWriting = true
    const next = this.value + 1
    writeRecord(this.disk, this.path, pack({ mark: next }))
      .then(() => {
        this.value = next
      })
      // A later tick tries again. Other parts of the node report a full or failing disk.
      .catch(() => {})
      .finally(() => {
        this.isWriting = false
      })
  }
}

export interface KnownNode {
  readonly generation: number
  readonly load: NodeLoad
}

/**
 * Refuses a node whose disk is an old copy: its generation or mark is below what gossip knows.
 * @throws CassioError CASSIO_CORRUPT.
 */
export function refuseOldCopy(
  { nodeId, address, generation, diskMark }: Hello,
  known: KnownNode | undefined,
): void {
  if (known === undefined || diskMark === undefined) return
  const isOld =
    generation! < known.generation ||
    (generation! > known.generation && diskMark < (known.load.diskMark ?? 0))
  if (isOld) throw new CassioError('CASSIO_CORRUPT', oldCopyText(nodeId!, address!))
}

export function oldCopyText(nodeId: string, address: string): string {
  return (
    "this node's data directory is an old copy of itself, and lacks writes that it has acknowledged since: start it with an empty " +
    `directory and --join, then type: cassio members --replace ${nodeId.slice(0, 8)}=${address}`
  )
}
