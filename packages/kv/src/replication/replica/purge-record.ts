import type { Disk } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import {
  PURGE_SLOTS,
  PurgeTimes,
  parentOf,
  readRecord,
  removeIfThere,
  syncDirectory,
  writeRecord,
} from '@cassiopeia/storage'
import { lengthened, type RepairCutoffs } from './repair-cutoffs'

/**
 * Records up to which time this replica may have purged the tombstones of a key.
 *
 * A key's cell lists its recent atomic operations, so that a retry is not applied twice. If that
 * cell may have been purged, a retry must not run. A cell that Paxos has decided was stored on a
 * majority of the replicas. If a later majority has no cell of the key, one of the following is
 * true for some replica of that later majority:
 *
 * - It has purged a tombstone of the key that was at least as new as the decided cell.
 * - It has joined after repair had proven that all other replicas have such a tombstone. The repair
 *   cutoff that it took over is then at least as new as the decided cell.
 *
 * Purges and joins are recorded here, durably, before they take effect. Earlier releases purge
 * without a record, so the file counts only if the node's last run has written it. Otherwise
 * everything up to the repair cutoffs may have been purged.
 *
 * Rejected: using the repair cutoff alone. It rises for every key with each comparison. So after
 * ten seconds of retries, a write of a new key would count as possibly purged, and could never
 * succeed.
 *
 * The record file `purged`:
 *
 *   0  u48  the node's generation, which counts its starts
 *   6       for each time that is not 0: u32 index, u48 milliseconds of stamps. The indexes below
 *           `PURGE_SLOTS` are slots of `PurgeTimes`; then follows one index for each partition.
 */
const GENERATION_BYTES = 6
const ROW_BYTES = 4 + 6

export class PurgeRecord {
  private readonly byKey = new PurgeTimes()
  /** By partition: up to this time any key may have been purged. The array grows on demand. */
  private byPartition = new Float64Array(0)
  private saved: Promise<void> = Promise.resolve()

  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private readonly generation: number,
    private readonly layout: Pick<RepairCutoffs, 'blockSize' | 'partitionsMax'>,
  ) {}

  /**
   * Reads the file. An unreadable file counts as missing. Call `save` once `generation` is durable.
   * @param cutoffs The repair cutoffs as they were read from disk.
   */
  static async open(
    disk: Disk,
    path: string,
    generation: number,
    cutoffs: RepairCutoffs,
  ): Promise<PurgeRecord> {
    const record = new PurgeRecord(disk, path, generation, cutoffs)
    const bytes = await readRecord(disk, path).catch(() => undefined)
    if (bytes !== undefined && record.decode(bytes)) return record
    for (let partition = 0; partition < cutoffs.partitions; partition += 1) {
      record.onJoined(partition, cutoffs.cutoffOf(partition))
    }
    return record
  }

  /** Returns the time up to which tombstones of this key may have been purged; 0 if none was. */
  forgottenMs(partition: number, hash: number): number {
    invariant(partition < this.layout.partitionsMax, 'the partition exists')
    const { byPartition } = this
    const joinedMs = partition < byPartition.length ? byPartition[partition]! : 0
    return Math.max(joinedMs, this.byKey.of(hash))
  }

  /** Records a purge. The store waits for the promise before it purges. */
  beforePurge(times: PurgeTimes): Promise<void> {
    this.byKey.add(times)
    return this.save()
  }

  /** Records a joined partition's repair cutoff. Call `save` before quorums count this node. */
  onJoined(partition: number, repairCutoffMs: number): void {
    const { blockSize, partitionsMax } = this.layout
    invariant(partition < partitionsMax, 'the partition exists')
    if (repairCutoffMs === 0) return
    if (partition >= this.byPartition.length) {
      const length = (Math.floor(partition / blockSize) + 1) * blockSize
      this.byPartition = lengthened(Float64Array, this.byPartition, length)
    }
    this.byPartition[partition] = Math.max(this.byPartition[partition]!, repairCutoffMs)
  }

  /** Forgets the partitions from `from` to below `to`, whose keyspace was purged. */
  reset(from: number, to: number): void {
    this.byPartition.fill(0, from, to)
  }

  /**
   * Writes the file. Once this resolves, a restart cannot find lower times than the present ones.
   * If the file cannot be written, it is removed, and a restart then uses the repair cutoffs. So a
   * full disk does not keep tombstones from being purged.
   * @throws the disk's errors.
   */
  save(): Promise<void> {
    const { disk, path } = this
    const write = () =>
      writeRecord(disk, path, this.encode()).catch(async () => {
        await removeIfThere(disk, path)
        await syncDirectory(disk, parentOf(path))
      })
    this.saved = this.saved.then(write, write)
    return this.saved
  }

  private encode(): Buffer {
    const { byPartition } = this
    const { slots } = this.byKey
    const count = PURGE_SLOTS + byPartition.length
    const bytes = Buffer.allocUnsafe(GENERATION_BYTES + count * ROW_BYTES)
    let at = bytes.writeUIntBE(this.generation, 0, GENERATION_BYTES)
    for (let index = 0; index < count; index += 1) {
      const ms = index < PURGE_SLOTS ? slots[index]! : byPartition[index - PURGE_SLOTS]!
      if (ms > 0) at = bytes.writeUIntBE(ms, bytes.writeUInt32BE(index, at), 6)
    }
    return bytes.subarray(0, at)
  }

  /** @returns false if the bytes are malformed, or were not written by the node's last run. */
  private decode(bytes: Buffer): boolean {
    if (bytes.length % ROW_BYTES !== GENERATION_BYTES) return false
    if (bytes.readUIntBE(0, GENERATION_BYTES) !== this.generation - 1) return false
    for (let at = GENERATION_BYTES; at < bytes.length; at += ROW_BYTES) {
      const index = bytes.readUInt32BE(at)
      if (index >= PURGE_SLOTS + this.layout.partitionsMax) return false
      const ms = bytes.readUIntBE(at + 4, 6)
      if (index < PURGE_SLOTS) this.byKey.slots[index] = ms
      else this.onJoined(index - PURGE_SLOTS, ms)
    }
    return true
  }
}
