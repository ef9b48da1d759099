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
 * A large collection is a header under its key, and one plain cell for each element. Replicas
 * decide on the header as on any key, and know nothing of collections.
 *
 * 1. An operation lists its changes in the header, with a stamp above the header's latest one
 *    (`OpenCollection`).
 * 2. Once that header is decided, its coordinator writes the changes as cells (`ElementWriter`).
 * 3. The next header repeats all changes but those that this node has seen written
 *    (`GenerationMemory`).
 * 4. An element that the header lists has the value given there. For others the newest cell of a
 *    quorum counts, read after the header (`ElementReader`). If a cell is newer than the header, a
 *    read begins again, and a round or transaction fails to commit (`ElementSession`).
 * 5. A sole replica writes the cells and a header without a list as one group (`withCells`).
 * 6. Deleting or overwriting the key ends the `Generation`, whose cells are removed later.
 *
 * Rejected: to write header and cells together. A cell that has reached a minority of the replicas
 * was never decided, but has the newest stamp, so reads would return it and repair would spread it.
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

/** A header without a list, and the cells that must be stored with it. */
export interface HeaderWithCells {
  readonly value: StoredValue
  readonly cells: readonly PlacedCell[]
}

const KIB = 1024
/** The memory for stamps and elements of recently changed generations. */
const MEMORY_BYTES = 16 * KIB * KIB
/** Changes that have been listed for this long get new stamps with the next one. */
const RENEWED_AFTER_MS = 1_000
const KICK_MS = 5_000

/** The large collections on this node: see the rules above. */
export class Headers implements SessionHost {
  /** Set once the node has a coordinator. */
  partitions!: PartitionAccess
  /** Called when a read of this node's replica has passed tombstones. */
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

  /** @param earlier See `ElementSession`. */
  begin(mode: SessionMode, earlier?: ElementSession): ElementSession {
    return new ElementSession(this, mode, earlier)
  }

  /**
   * Called with each cell that this node has had decided. It must not be changed afterwards.
   * @param isChanged False if the round has only confirmed what it found.
   */
  onDecided(key: Buffer, cell: Buffer, isChanged: boolean): void {
    if (!isHeaderCell(cell, 0)) return
    const stored = cellValue(cell, 0)
    if (stored.length < HeaderField.summary) return
    // A short list may stay for ever, and its stamps may be too old for cells by now.
    if (listedBytesOf(stored) <= (isChanged ? 0 : this.limits.restingBytes)) return
    this.writer.write(key, key.toString('latin1'), Header.decode(stored, key))
  }

  /**
   * Returns a promise if commands on a key must wait until its header lists less. It never rejects.
   * @param name The key's bytes as latin1.
   */
  whenShort(name: string): Promise<void> | undefined {
    return this.writer.whenShort(name)
  }

  /**
   * Moves a header's changes into cells, for a sole replica that stores both in this turn (rule 5).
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
    // Only an atomic operation can create a first cell that a RENAME may have written.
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

  /** @param wanted In the home, LOCAL_QUORUM becomes QUORUM. */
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
    // A sole replica has all cells at hand.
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
    // Replicas would refuse the cells of a stamp that is far ahead, and of all stamps above it.
    return stamper.refusal() === undefined ? stamper.hybridMs : stamper.clock.frontMs
  }

  /**
   * Begins a round on a key whose long list another node has left. The list may be too long for any
   * transaction to add to it.
   */
  private resume(key: Buffer): void {
    const untilMs = this.time.refresh() + KICK_MS
    this.parts.run(key, () => ({}), untilMs).catch(() => {})
  }

  /**
   * Removes written changes from a header. That is no change of the key. New stamps are one: a
   * transaction that has read the header before would give its changes lower ones.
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
