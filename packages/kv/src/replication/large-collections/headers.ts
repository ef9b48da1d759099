import {
  ChangeList,
  cellBytesOf,
  firstCellValue,
  Generation,
  Header,
  HeaderValue,
  headerOf,
  listedBytesOf,
} from '@cassiopeia/collections'
import { ConcurrencyLimit, type Ports, type Timers, tuningOf } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CELL_HEADER_BYTES,
  type ConsistencyCode,
  ConsistencyLevel,
  cellKeyLength,
  cellValue,
  HEADER_KIND,
  HeaderField,
  isHeaderCell,
  isHomeIn,
  keyHash,
  keyspaceIdOfKey,
  keyspaceNumber,
  NO_STAMP,
  partitionOfToken,
  type StoredValue,
  stampTextMs,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import { usesShortcut } from '../../base/common/shortcuts'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { LocalReplica, PlacedCell } from '../replica/local-replica'
import { MUTATION_BYTES_MAX, type PartitionAccess } from '../replica/slice'
import type { CellSource } from './element-reader'
import {
  type CachedGeneration,
  ElementSession,
  type SessionHost,
  type SessionMode,
} from './element-session'
import { ElementWriter, type WriterLimits } from './element-writer'
import { GenerationMemory } from './generation-memory'
import { LONG_SCANS_MAX, SHORT_SCAN_ELEMENTS } from './long-scans'
import { LISTED_BYTES_MAX } from './open-collection'
import { OwnCells } from './own-cells'

/**
 * Stores large collections (hashes, lists, sets, sorted sets, streams). Such a collection is a
 * header under its key, and one plain cell for each element. The header is changed by Paxos like
 * any other value. Replicas know nothing of collections.
 *
 * The header is also a small write-ahead log: it lists the latest changes of elements until their
 * cells are written. The other files of this folder cite these rules by number:
 *
 * 1. An operation lists its changes in the header, with a stamp above the header's latest stamp
 *    (`OpenCollection`).
 * 2. Once Paxos has decided that header, the coordinator writes the changes as cells
 *    (`ElementWriter`).
 * 3. The next header lists the changes again, except those that its coordinator has seen written
 *    (`GenerationMemory`).
 * 4. An element that the header lists has the value given there. Any other element is read from a
 *    quorum, after the header, and its newest cell counts (`ElementReader`). If a cell is newer
 *    than the header, a read starts again, and a Paxos round or transaction fails to commit
 *    (`ElementSession`).
 * 5. If a key has only one replica, that replica stores the cells and the header in one step, and
 *    the header lists nothing (`withCells`).
 * 6. A `Generation` is one collection from its creation until its key is deleted or overwritten.
 *    The generation's id is part of each element's key. When it ends, its cells are removed later.
 *
 * Rejected: to write header and cells together on several replicas. A cell that has reached only a
 * minority was never decided, but has the newest stamp, so reads would return it and repair would
 * spread it.
 *
 * @see docs/internals/collections.md
 */

/** Runs an atomic operation that may be repeated. See `Effect` for what it returns. */
export type RunOperation = (
  key: Buffer,
  operation: (
    value: StoredValue | undefined,
    elements: ElementSession,
  ) => { readonly next?: StoredValue; readonly isSilent?: boolean },
  deadlineMs: number,
) => Promise<unknown>

export interface HeadersParts {
  readonly store: Pick<CellStore, 'read' | 'readNow' | 'readRangeNow'>
  readonly local: Pick<LocalReplica, 'closed' | 'cutoffs'>
  readonly stamper: Pick<Stamper, 'refusal' | 'hybridMs' | 'clock'>
  readonly view: () => ClusterView
  /** Whether this node is the only replica of a partition. */
  readonly isSole: (partition: number) => boolean
  readonly run: RunOperation
  readonly time: { refresh(): number }
  readonly ports: Pick<Ports, 'timers' | 'random' | 'tuning'>
}

/** A header that lists no changes, and the element cells that must be stored with it. */
export interface HeaderWithCells {
  readonly value: StoredValue
  readonly cells: readonly PlacedCell[]
}

const KIB = 1024
/** The size of `GenerationMemory`. */
const MEMORY_BYTES = 16 * KIB * KIB
/**
 * Changes that have been listed for this long get new stamps with the collection's next change,
 * because a repair cutoff may refuse their old stamps.
 */
const RENEWED_AFTER_MS = 1_000
const RESUME_TIMEOUT_MS = 5_000

export class Headers implements SessionHost {
  /** Set once the node has a coordinator. */
  partitions!: PartitionAccess
  /** Called when a read of this node's replica has skipped tombstones. */
  onTombstones: (partition: number, count: number) => void = () => {}
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly scanLimit = new ConcurrencyLimit(LONG_SCANS_MAX)
  readonly shortScanElements: number
  readonly listedBytesMax: number
  readonly limits: WriterLimits
  private readonly memory: GenerationMemory
  private readonly writer: ElementWriter
  private readonly own: OwnCells
  private readonly guesses: boolean
  private readonly writesTogether: boolean

  constructor(private readonly parts: HeadersParts) {
    const { ports, time } = parts
    const tuning = tuningOf(ports)
    this.timers = ports.timers
    this.time = time
    this.shortScanElements = tuning.threshold('collections.short-scan', SHORT_SCAN_ELEMENTS, 0)
    this.listedBytesMax = tuning.threshold(
      'collections.listed-bytes-max',
      LISTED_BYTES_MAX,
      LISTED_BYTES_MAX,
    )
    this.limits = {
      mutationBytes: tuning.threshold('collections.mutation-bytes', MUTATION_BYTES_MAX, 1),
      waitingBytes: tuning.threshold('collections.waiting-bytes', KIB * KIB, 64),
      restingBytes: tuning.threshold('collections.resting-bytes', 8 * KIB, 0),
    }
    this.guesses = usesShortcut(ports, 'collections.guesses')
    this.writesTogether = usesShortcut(ports, 'collections.sole-writes')
    this.own = new OwnCells(parts.store, (partition, count) => this.onTombstones(partition, count))
    this.memory = new GenerationMemory(
      tuning.threshold('collections.memory-bytes', MEMORY_BYTES, KIB),
      usesShortcut(ports, 'collections.known-elements'),
    )
    this.writer = new ElementWriter({
      memory: this.memory,
      partitions: () => this.partitions,
      partitionOf: (generation) => this.partitionOf(generation),
      createFirstCell: ({ firstCellKey }, key, untilMs) =>
        parts.run(firstCellKey, (found) => (found ? {} : { next: firstCellValue(key) }), untilMs),
      shorten: (key, untilMs) =>
        parts.run(key, (found, elements) => this.shortened(key, found, elements), untilMs),
      timers: ports.timers,
      time,
      limits: this.limits,
    })
  }

  /** The number of keys for which cells are being written. */
  get inFlight(): number {
    return this.writer.size
  }

  begin(mode: SessionMode, earlier?: ElementSession): ElementSession {
    return new ElementSession(this, mode, earlier)
  }

  /**
   * Called with each cell that a Paxos round of this node has decided. Starts writing the changes
   * that a header lists (rule 2). The caller must not change the buffer afterwards.
   * @param isChanged False if the round has only confirmed what it found.
   */
  onDecided(key: Buffer, cell: Buffer, isChanged: boolean): void {
    if (!isHeaderCell(cell, 0)) return
    const stored = cellValue(cell, 0)
    if (stored.length < HeaderField.summary) return
    // A header that the round has not changed may keep a short list of changes for ever. Writing
    // those changes again is pointless: a repair cutoff may refuse their old stamps by now.
    if (listedBytesOf(stored) <= (isChanged ? 0 : this.limits.restingBytes)) return
    this.writer.write(key, key.toString('latin1'), Header.decode(stored, key))
  }

  /**
   * If commands on a key must wait until its header's long list of changes is written, returns a
   * promise to wait for. The promise never rejects.
   * @param name The key's bytes as latin1.
   */
  whenShort(name: string): Promise<void> | undefined {
    return this.writer.whenShort(name)
  }

  /**
   * Moves a header's changes into cells (rule 5). This is only for a key's only replica, which must
   * store the header and the cells in this turn of the event loop.
   * @param bytesMax The limit for the cells.
   * @returns undefined if the value must be stored as it is.
   */
  withCells(
    key: Buffer,
    value: StoredValue,
    elements: ElementSession,
    bytesMax: number = this.limits.mutationBytes,
  ): HeaderWithCells | undefined {
    if (value.kind !== HEADER_KIND || !this.writesTogether) return undefined
    const header = headerOf(value, key)
    const { generation, latest, written } = header.fields
    const partition = this.partitionOf(generation)
    if (written === latest || header.listedBytes > bytesMax || !this.isAlone(partition)) {
      return undefined
    }
    // A generation's first cell names the collection's key. If an earlier session has created the
    // generation, a RENAME may have written that cell by now. Only an atomic operation can check
    // that.
    if (header.isNew && !elements.hasCreated(generation)) return undefined
    const changes = header.changes.all()
    const oldestMs = stampTextMs(changes[0]?.stamp ?? latest)
    const bytes = changes.reduce((sum, each) => sum + cellBytesOf(each.name, each.value), 0)
    if (bytes > bytesMax || oldestMs <= this.parts.local.cutoffs.cutoffOf(partition))
      return undefined
    const cells = changes.map((change) => placed(generation.cellOf(change), partition))
    if (header.isNew) cells.push(placed(generation.newFirstCell(key), partition))
    const short = Header.of({ ...header.fields, written: latest }, new ChangeList())
    return { value: new HeaderValue(short, value.expiryMs), cells }
  }

  close(): void {
    this.writer.close()
  }

  /** @param wanted In the home datacenters, LOCAL_QUORUM is raised to QUORUM. */
  sourceOf(generation: Generation, wanted: ConsistencyCode): CellSource {
    const { QUORUM, LOCAL_QUORUM } = ConsistencyLevel
    const partition = this.partitionOf(generation)
    const level = wanted === LOCAL_QUORUM && this.isHome(partition) ? QUORUM : wanted
    const isOwnEnough = () =>
      level === QUORUM || level === LOCAL_QUORUM ? this.isAlone(partition) : this.holds(partition)
    const own = this.guesses && this.holds(partition) ? this.own : undefined
    const { partitions, memory } = this
    const onLoaded = () => memory.recount(generation)
    return { generation, partition, partitions, level, own, isOwnEnough, onLoaded }
  }

  async isProven(key: Buffer, header: Header): Promise<boolean> {
    const { store, local, view } = this.parts
    const partition = this.partitionOf(header.fields.generation)
    const isTogether = partition === partitionOfKey(key, view().table.partitionBits)
    if (!isTogether || !this.holds(partition)) return false
    const { isProven } = require('./proven-header') as typeof import('./proven-header')
    return isProven(store, { key, header, partition, provenMs: local.cutoffs.provenOf(partition) })
  }

  remembered(key: Buffer, header: Header): CachedGeneration {
    const { generation } = header.fields
    // A key's only replica reads elements from its own store, and needs no cache of them.
    const { written, known } = this.isAlone(this.partitionOf(generation))
      ? { written: this.memory.writtenOf(header), known: undefined }
      : this.memory.stateOf(header)
    if (header.listedBytes === 0 || written >= header.fields.latest) {
      return { written, known, mustRenew: false }
    }
    const isWriting = this.writer.isWriting(key.toString('latin1'))
    if (!isWriting && header.listedBytes > this.limits.waitingBytes) this.resume(key)
    const isOld = stampTextMs(header.fields.latest) < this.parts.stamper.hybridMs - RENEWED_AFTER_MS
    return { written, known, mustRenew: this.writer.isRefused(generation) || (isOld && !isWriting) }
  }

  newGeneration(key: Buffer, moment: string): Generation {
    const { partitionBits } = this.parts.view().table
    const partition = partitionOfKey(key, partitionBits)
    const id = Buffer.from(moment + NO_STAMP.slice(moment.length), 'hex')
    for (let at = moment.length / 2; at < id.length; at += 4) {
      id.writeUInt32BE(this.parts.ports.random.u32(), at)
    }
    return new Generation(
      tokenOfPartition(partition, partitionBits),
      id.toString('latin1'),
      keyspaceIdOfKey(key),
    )
  }

  stampTimeMs(): number {
    const { stamper } = this.parts
    // If this node's wall clock is not trusted, use the time of the latest known stamp. Replicas
    // would refuse a stamp that is far ahead, and each later change would need a stamp above it.
    return stamper.refusal() === undefined ? stamper.hybridMs : stamper.clock.frontMs
  }

  /**
   * Runs an empty operation on the key, so that this node writes the long list of changes that
   * another node has left in the header. Until then, the list may be so long that no transaction
   * can add to it.
   */
  private resume(key: Buffer): void {
    const untilMs = this.time.refresh() + RESUME_TIMEOUT_MS
    this.parts.run(key, () => ({}), untilMs).catch(() => {})
  }

  /**
   * Returns the effect of an operation that removes the written changes from a header. That does
   * not count as a change of the key. If a repair cutoff has refused the changes, they get new
   * stamps instead. This does count as a change of the key: otherwise a transaction that has read
   * the old header could commit its own changes with lower stamps.
   */
  private shortened(key: Buffer, found: StoredValue | undefined, elements: ElementSession) {
    if (found?.kind !== HEADER_KIND) return {}
    const header = headerOf(found, key)
    const { generation, latest } = header.fields
    if (header.listedBytes === 0) return {}
    if (this.memory.writtenOf(header) >= latest) {
      const short = Header.of({ ...header.fields, written: latest }, new ChangeList())
      return { next: new HeaderValue(short, found.expiryMs), isSilent: true }
    }
    if (!this.writer.isRefused(generation)) return {}
    return { next: elements.open(key, header).toValue(found.expiryMs) }
  }

  private partitionOf({ token, keyspaceId }: Generation): number {
    const { partitionBits } = this.parts.view().table
    return (keyspaceNumber(keyspaceId) << partitionBits) + partitionOfToken(token, partitionBits)
  }

  private isHome(partition: number): boolean {
    const view = this.parts.view()
    return isHomeIn(view.rowOf(partition).scheme, view.ownDatacenter)
  }

  private isAlone(partition: number): boolean {
    return this.parts.isSole(partition) && !this.parts.local.closed.has(partition)
  }

  private holds(partition: number): boolean {
    const view = this.parts.view()
    const isHolder = view.rowOf(partition).holders.includes(view.ownIndex)
    return isHolder && !this.parts.local.closed.has(partition)
  }
}

function placed(cell: Buffer, partition: number): PlacedCell {
  return {
    cell,
    partition,
    hash: keyHash(cell, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(cell, 0)),
  }
}
