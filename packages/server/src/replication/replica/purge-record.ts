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
import { copiedInto, type RepairCutoffs } from './repair-cutoffs'

/**
 * Records up to which time a replica may have purged a key of which it has no cell.
 *
 * An operation that is repeated must not run if the cell that lists it may have been purged. A
 * decided cell was on a majority. So if a later majority has no cell of the key, one of these holds
 * for one of its replicas:
 *
 * - It has purged a tombstone of the key that was at least as new as the decided cell.
 * - It has joined after the others had proven such a tombstone. The repair cutoff that it took over
 *   is then at least as new.
 *
 * Purges and joins are noted here, durably, before they take effect. Earlier releases purge without
 * a note, so the file counts only if the node's last run has written it. Otherwise everything up to
 * the repair cutoffs may be forgotten.
 *
 * Rejected: the repair cutoff alone. It passes every key after a comparison, so a write of a new
 * key that was repeated for ten seconds could never succeed.
 *
 * The record file `purged`:
 *
 *   0  u48  the node's generation
 *   6       for each time that is not 0: u32 index, u48 milliseconds of stamps. The indexes below
 *           `PURGE_SLOTS` are those of `PurgeTimes`; then follows one for each partition.
 */
const GENERATION_BYTES = 6
const ROW_BYTES = 4 + 6

export class PurgeRecord {
  private readonly byKey = new PurgeTimes()
  /** Up to these times it is unknown which keys were purged. It grows when a time is set. */
  private byPartition = new Float64Array(0)
  private saved: Promise<void> = Promise.resolve()

  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private readonly generation: number,
    private readonly layout: Pick<RepairCutoffs, 'blockSize' | 'partitionsMax'>,
  ) {}

  /**
   * Reads the file. One that cannot be read counts as missing. Call `save` once the generation is
   * durable.
   * @param cutoffs As they were stored.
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

  /** Tombstones of this key may have been purged up to this time. 0: none was. */
  forgottenMs(partition: number, hash: number): number {
    invariant(partition < this.layout.partitionsMax, 'the partition exists')
    const { byPartition } = this
    const joinedMs = partition < byPartition.length ? byPartition[partition]! : 0
    return Math.max(joinedMs, this.byKey.of(hash))
  }

  /** See `TombstoneProof.beforePurge`. */
  beforePurge(times: PurgeTimes): Promise<void> {
    this.byKey.add(times)
    return this.save()
  }

  /**
   * This node takes over a partition with this repair cutoff. Call `save` before its replica
   * counts.
   */
  onJoined(partition: number, repairCutoffMs: number): void {
    const { blockSize, partitionsMax } = this.layout
    invariant(partition < partitionsMax, 'the partition exists')
    if (repairCutoffMs === 0) return
    if (partition >= this.byPartition.length) {
      const length = (Math.floor(partition / blockSize) + 1) * blockSize
      this.byPartition = copiedInto(new Float64Array(length), this.byPartition)
    }
    this.byPartition[partition] = Math.max(this.byPartition[partition]!, repairCutoffMs)
  }

  /** Forgets the partitions from `from` to below `to`, whose keyspace was purged. */
  reset(from: number, to: number): void {
    this.byPartition.fill(0, from, to)
  }

  /**
   * Resolves once no restart can find lower times than the present ones. If the file cannot be
   * written, it is removed: a full disk must not keep tombstones from being purged.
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
