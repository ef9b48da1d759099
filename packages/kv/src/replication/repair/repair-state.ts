import type { Disk } from '@cassiopeia/env'
import { CassioError, copyBytes, invariant, STAMP_BYTES, stampMs } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import { lengthened, type RepairCutoffs } from '../replica/repair-cutoffs'
import { UnprovenPartitions } from './unproven-partitions'

const DIRTY = 1
const JOINED = 2
const FULL_DUE = 4
const FILLING = 8
const INCOMPLETE = 16
const KEYSPACES_SUFFIX = '-keyspaces'

/**
 * This node's durable repair state for each partition. The *proof*, or *proven limit*, is the stamp
 * up to which the partition's replicas are known to agree (`proof-rule.ts`). The record file
 * `repair` holds:
 *
 *   0  u32  number of rows, then for each partition with anything to record:
 *      u32  partition
 *      u48  repair cutoff, u48 proven limit, in milliseconds of stamps
 *      u48  when all replicas were last found equal, by the wall clock of the repair leader
 *      u8   bits: 1, dirty: data is known to be missing on some replica
 *                 2, joined: this node has emptied its replica, and now accepts writes
 *                 4, full: compare the proven cells too
 *                 8, filling: the previous field holds no time, but the partition's version in the
 *                    cluster map when this node joined. Only with datacenters
 *                 16, incomplete: see `isIncomplete`
 *
 * Keyspaces other than 0 have their rows in a second file, `repair-keyspaces`. That file may be 63
 * times as large, and each file is written only when its rows change. Each keyspace has a *block*
 * of consecutive partition numbers.
 */
export class RepairState {
  /** When each partition's replicas were last found equal, by the wall clock; 0: never. */
  verifiedMs: Float64Array
  readonly unproven = new UnprovenPartitions()
  /** Rises whenever a partition is marked as dirty. */
  timesDirtied = 0
  /** Rises whenever `verify` or `leave` changes `verifiedMs`. */
  timesVerified = 0
  /** Resolves when the store's pending writes are visible or refused. Set by `RepairService`. */
  settled: () => Promise<void> = async () => {}
  private flags: Uint8Array
  /** The partitions that were doubted or marked as incomplete since their last comparison began. */
  private readonly doubted = new Set<number>()
  private readonly fillVersions = new Map<number, number>()
  /** By block; undefined while a block has nothing to record. */
  private readonly rows: (RepairRows | undefined)[] = []
  /** The durable proofs, as of the last record that was written. `proofs` returns a copy. */
  private kept: Buffer
  /** The end of the last proof in `kept`, which has megabytes if there are many keyspaces. */
  private keptEnd = 0
  private saving: Promise<void> | undefined
  private next: Promise<void> | undefined

  private constructor(
    readonly cutoffs: RepairCutoffs,
    private readonly disk: Disk,
    private readonly path: string,
  ) {
    this.verifiedMs = new Float64Array(cutoffs.partitions)
    this.flags = new Uint8Array(cutoffs.partitions)
    this.kept = cutoffs.proofs()
  }

  /**
   * Reads the record, and sets `cutoffs` from it. @throws CassioError CASSIO_CORRUPT, and the
   * disk's errors.
   */
  static async open(disk: Disk, path: string, cutoffs: RepairCutoffs): Promise<RepairState> {
    const state = new RepairState(cutoffs, disk, path)
    const record = await readRecord(disk, path)
    if (record !== undefined) state.decode(record)
    const mayHaveKeyspaces = cutoffs.partitionsMax > cutoffs.blockSize
    const keyspacesRecord = mayHaveKeyspaces
      ? await readRecord(disk, path + KEYSPACES_SUFFIX)
      : undefined
    if (keyspacesRecord !== undefined) state.decode(keyspacesRecord)
    state.updateChangedRows()
    // The first save writes the file, which may be missing, or may not have been synced.
    cutoffs.noteChange(0)
    state.kept = cutoffs.proofs()
    state.findKeptEnd(cutoffs.partitions)
    return state
  }

  /**
   * Returns the stamps up to which the store may purge tombstones, 16 bytes for each partition.
   * Only durable proofs count. Otherwise the store might purge a tombstone, and a crash would lose
   * the proof that allowed it. A proof also counts only once the cells that were accepted before it
   * are visible: a read repair among them may carry a deleted value, which its tombstone must hide.
   * The result ends with the last partition that has a proof.
   */
  proofs(): Uint8Array {
    return Buffer.from(this.kept.subarray(0, this.keptEnd))
  }

  /** Whether any partition has a durable proof. */
  get hasProofs(): boolean {
    return this.keptEnd > 0
  }

  /** The partitions of keyspaces other than 0 that had anything to record at the last `save`. */
  recordedInKeyspaces(): number[] {
    return this.rows.slice(1).flatMap((rows) => rows?.usedPartitions() ?? [])
  }

  /** Grows `cutoffs` and this state to at least `count` partitions. */
  cover(count: number): void {
    this.cutoffs.cover(count)
    const { partitions } = this.cutoffs
    if (partitions === this.flags.length) return
    this.verifiedMs = lengthened(Float64Array, this.verifiedMs, partitions)
    this.flags = lengthened(Uint8Array, this.flags, partitions)
  }

  /** Forgets everything about the block with this number, whose keyspace was purged. */
  reset(block: number): void {
    const { cutoffs } = this
    const from = block * cutoffs.blockSize
    const to = from + cutoffs.blockSize
    this.cover(to)
    for (let partition = from; partition < to; partition += 1) {
      cutoffs.reset(partition)
      this.doubted.delete(partition)
      this.fillVersions.delete(partition)
      this.unproven.delete(partition)
    }
    this.verifiedMs.fill(0, from, to)
    this.flags.fill(0, from, to)
    if (this.rows[block] !== undefined) cutoffs.noteChange(from)
    this.rows[block] = undefined
  }

  isDirty(partition: number): boolean {
    return (this.flags[partition]! & DIRTY) !== 0
  }

  /** Records that some replica of the partition lacks data that only a comparison can find. */
  markDirty(partition: number): void {
    this.timesDirtied += 1
    this.setFlags(partition, this.flags[partition]! | DIRTY)
    if (partition >= this.cutoffs.blockSize) this.unproven.add(partition)
  }

  markClean(partition: number): void {
    this.setFlags(partition, this.flags[partition]! & ~DIRTY)
  }

  private setFlags(partition: number, flags: number): void {
    this.flags[partition] = flags
    this.cutoffs.noteChange(partition)
  }

  /** Whether this node may lack proven cells, so that the next comparison must read all cells. */
  isFullDue(partition: number): boolean {
    return (
      (this.flags[partition]! & (FULL_DUE | INCOMPLETE)) !== 0 ||
      this.cutoffs.provenOf(partition) === 0
    )
  }

  /** Makes all comparisons of the partition full, until one of them has succeeded. */
  markFullDue(partition: number): void {
    this.setFlags(partition, this.flags[partition]! | FULL_DUE)
  }

  /** Calls `markFullDue` for all proven partitions. Only a later comparison clears the mark. */
  doubtProofs(): void {
    for (let partition = 0; partition < this.cutoffs.partitions; partition += 1) {
      if (this.cutoffs.provenOf(partition) === 0) continue
      this.markFullDue(partition)
      this.doubted.add(partition)
      if (partition >= this.cutoffs.blockSize) this.unproven.add(partition)
    }
  }

  /**
   * Whether an operator has accepted a loss of this replica's data, and no full comparison of all
   * replicas has succeeded since. Another replica may then have the only copy of any write.
   */
  isIncomplete(partition: number): boolean {
    return (this.flags[partition]! & INCOMPLETE) !== 0
  }

  incompletePartitions(): number[] {
    return [...this.flags.keys()].filter((partition) => this.isIncomplete(partition))
  }

  markIncomplete(partition: number): void {
    this.cover(partition + 1)
    this.setFlags(partition, this.flags[partition]! | INCOMPLETE)
    this.doubted.add(partition)
    this.markDirty(partition)
  }

  onBegun(partition: number): void {
    this.doubted.delete(partition)
  }

  /**
   * Whether this node has joined the partition's replicas: it has deleted its old data of the
   * partition, has adopted their repair cutoff, and accepts writes. It must not delete the data
   * again, because its acknowledgements may have counted towards a quorum.
   */
  hasJoined(partition: number): boolean {
    return (this.flags[partition]! & JOINED) !== 0
  }

  /** The `fillVersion` that was passed to `join`; undefined once the replicas were found equal. */
  fillVersionOf(partition: number): number | undefined {
    return this.fillVersions.get(partition)
  }

  /**
   * Records that this node has joined the partition's replicas.
   *
   * @param repairCutoffMs The repair cutoff of another replica. That repair cutoff does not rise
   * again until this node is a replica too.
   * @param fillVersion The partition's version in the cluster map. Given only if this node may
   * become a holder just by copying the cells, without a comparison.
   */
  join(partition: number, repairCutoffMs: number, fillVersion?: number): void {
    if (fillVersion !== undefined) this.fillVersions.set(partition, fillVersion)
    this.cutoffs.raise(partition, repairCutoffMs)
    this.setFlags(partition, JOINED)
  }

  /** Forgets the partition's repair state, because this node deletes its data of the partition. */
  leave(partition: number): void {
    this.cutoffs.forget(partition)
    this.fillVersions.delete(partition)
    this.verifiedMs[partition] = 0
    this.timesVerified += 1
    this.flags[partition] = 0
  }

  /** Records that all replicas agree up to `cutoffMs`. @returns whether the proof has advanced. */
  verify(partition: number, cutoffMs: number, wallMs: number, isFull = true): boolean {
    this.verifiedMs[partition] = wallMs
    this.timesVerified += 1
    this.fillVersions.delete(partition)
    if (isFull && !this.doubted.has(partition)) this.flags[partition]! &= ~(FULL_DUE | INCOMPLETE)
    this.markClean(partition)
    return this.cutoffs.prove(partition, cutoffMs)
  }

  /**
   * Resolves when everything that is known at the time of the call is durable. Calls that arrive
   * during a write share the next write.
   */
  save(): Promise<void> {
    if (this.next !== undefined) return this.next
    if (this.saving === undefined) return this.begin()
    this.next = this.saving
      .catch(() => {})
      .then(() => {
        this.next = undefined
        return this.begin()
      })
    return this.next
  }

  private begin(): Promise<void> {
    const saving = this.write()
    this.saving = saving
    const done = () => {
      if (this.saving === saving) this.saving = undefined
    }
    saving.then(done, done)
    return saving
  }

  private async write(): Promise<void> {
    const { cutoffs, disk, path } = this
    const { blockSize, partitions } = cutoffs
    const all = this.updateChangedRows()
    const changed = all.filter((partition) => partition >= blockSize)
    const proofs = all.length > changed.length ? cutoffs.proofs(blockSize) : undefined
    const keyspaceProofs = cutoffs.proofsOf(changed)
    const keyspacesRecord = changed.length > 0 ? this.encode(1, partitions / blockSize) : undefined
    try {
      if (proofs !== undefined) await writeRecord(disk, path, this.encode(0, 1))
      if (keyspacesRecord !== undefined)
        await writeRecord(disk, path + KEYSPACES_SUFFIX, keyspacesRecord)
    } catch (error) {
      for (const partition of all) cutoffs.noteChange(partition)
      throw error
    }
    await this.settled().then(
      () => {
        if (proofs !== undefined) this.kept.set(proofs)
        this.keepLater(changed, keyspaceProofs)
        const proven = changed.filter((each) => stampMs(this.kept, each * STAMP_BYTES) > 0)
        this.findKeptEnd(proven.reduce((end, each) => Math.max(end, each + 1), blockSize))
      },
      // The store has failed. It purges nothing, so it needs no new proofs.
      () => {},
    )
  }

  /** Stores in `kept` the durable proofs of partitions in keyspaces other than 0. */
  private keepLater(partitions: readonly number[], proofs: Buffer): void {
    const bytes = this.cutoffs.partitions * STAMP_BYTES
    if (this.kept.length < bytes) this.kept = Buffer.concat([this.kept], bytes)
    partitions.forEach((partition, i) => {
      const from = i * STAMP_BYTES
      copyBytes(proofs, from, from + STAMP_BYTES, this.kept, partition * STAMP_BYTES)
    })
  }

  /** @param partitions All new proofs belong to partitions below this one. */
  private findKeptEnd(partitions: number): void {
    let end = Math.max(this.keptEnd, partitions * STAMP_BYTES)
    while (end > 0 && stampMs(this.kept, end - STAMP_BYTES) === 0) end -= STAMP_BYTES
    this.keptEnd = end
  }

  /** The record of the blocks from `from` to below `to`. */
  private encode(from: number, to: number): Buffer {
    const count = Buffer.alloc(COUNT_BYTES)
    const parts: Buffer[] = [count]
    for (let block = from; block < to; block += 1) this.rows[block]?.addTo(parts)
    const bytes = parts.reduce((sum, { length }) => sum + length, 0)
    count.writeUInt32BE((bytes - COUNT_BYTES) / ROW_BYTES)
    return Buffer.concat(parts, bytes)
  }

  /** Updates the rows of the partitions that have changed, and returns those partitions. */
  private updateChangedRows(): number[] {
    const changed = [...this.cutoffs.changed]
    this.cutoffs.changed.clear()
    for (const partition of changed) this.updateRow(partition)
    return changed
  }

  private updateRow(partition: number): void {
    const { cutoffs, verifiedMs, flags, rows } = this
    const block = Math.floor(partition / cutoffs.blockSize)
    const repairCutoffMs = cutoffs.cutoffOf(partition)
    const isBlank = repairCutoffMs === 0 && flags[partition] === 0 && verifiedMs[partition] === 0
    if (isBlank && rows[block] === undefined) return
    rows[block] ??= new RepairRows(cutoffs.blockSize, block * cutoffs.blockSize)
    const provenMs = cutoffs.provenOf(partition)
    invariant(provenMs <= repairCutoffMs, 'a proof is stored with its repair cutoff')
    const fillVersion = this.fillVersions.get(partition)
    const bits = flags[partition]! | (fillVersion === undefined ? 0 : FILLING)
    rows[block].set(
      partition,
      repairCutoffMs,
      provenMs,
      fillVersion ?? verifiedMs[partition]!,
      bits,
    )
  }

  private decode(bytes: Buffer): void {
    const { cutoffs } = this
    const rows = bytes.length < COUNT_BYTES ? -1 : bytes.readUInt32BE(0)
    if (bytes.length !== COUNT_BYTES + rows * ROW_BYTES) throw this.malformed()
    for (let at = COUNT_BYTES; at < bytes.length; at += ROW_BYTES) {
      const partition = bytes.readUInt32BE(at)
      if (partition >= cutoffs.partitionsMax) throw this.malformed()
      this.cover(partition + 1)
      cutoffs.raise(partition, bytes.readUIntBE(at + 4, 6))
      cutoffs.prove(partition, bytes.readUIntBE(at + 10, 6))
      const [timeOrVersion, bits] = [bytes.readUIntBE(at + 16, 6), bytes[at + 22]!]
      if ((bits & FILLING) === 0) this.verifiedMs[partition] = timeOrVersion
      else this.fillVersions.set(partition, timeOrVersion)
      this.setFlags(partition, bits & ~FILLING)
    }
  }

  private malformed(): CassioError {
    return new CassioError('CASSIO_CORRUPT', `${this.path} is not a repair record of this cluster`)
  }
}

export const ROW_BYTES = 23
export const COUNT_BYTES = 4

/**
 * The encoded rows of one keyspace in the file of `RepairState`. Few of the thousands of partitions
 * take part in a comparison, so only their rows are encoded again.
 */
export class RepairRows {
  private readonly bytes: Buffer
  /** 1 for each row that is not blank. An extra 0 at the end terminates the last run of rows. */
  private readonly used: Buffer

  /** @param first The number of the partition in row 0. */
  constructor(
    partitions: number,
    private readonly first = 0,
  ) {
    this.bytes = Buffer.alloc(partitions * ROW_BYTES)
    this.used = Buffer.alloc(partitions + 1)
  }

  set(
    partition: number,
    repairCutoffMs: number,
    provenMs: number,
    verifiedMs: number,
    flags: number,
  ) {
    const { bytes } = this
    const row = partition - this.first
    this.used[row] = Number(repairCutoffMs > 0 || verifiedMs > 0 || flags !== 0)
    let at = bytes.writeUInt32BE(partition, row * ROW_BYTES)
    at = bytes.writeUIntBE(repairCutoffMs, at, 6)
    at = bytes.writeUIntBE(provenMs, at, 6)
    at = bytes.writeUIntBE(verifiedMs, at, 6)
    bytes.writeUInt8(flags, at)
  }

  usedPartitions(): number[] {
    const { used, first } = this
    const partitions: number[] = []
    for (let row = used.indexOf(1); row >= 0; row = used.indexOf(1, row + 1)) {
      partitions.push(first + row)
    }
    return partitions
  }

  /** Adds the bytes of all rows that contain anything. */
  addTo(parts: Buffer[]): void {
    const { used } = this
    for (let from = used.indexOf(1); from >= 0; ) {
      const to = used.indexOf(0, from)
      parts.push(this.bytes.subarray(from * ROW_BYTES, to * ROW_BYTES))
      from = used.indexOf(1, to)
    }
  }
}
