import type { Generation } from '@cassiopeia/collections'
import { ChangeList, Header, HeaderValue } from '@cassiopeia/collections'
import {
  CassioError,
  CELL_STAMP_AT,
  type ConsistencyCode,
  ConsistencyLevel,
  KeyMap,
  momentOf,
  NO_STAMP,
  STAMP_COUNTER_MAX,
  type StampText,
  type StoredValue,
  sha256Hex,
  stampText,
  stampTextMs,
} from '@cassiopeia/protocol'
import { type CellSource, ElementReader } from './element-reader'
import type { KnownElements } from './known-elements'
import { LongScans, type ScanPorts } from './long-scans'
import { type Lineage, OpenCollection } from './open-collection'
import { nameIn } from './own-cells'

/** What this node remembers about one large collection: see `GenerationMemory`. */
export interface CachedGeneration {
  /** A quorum has the cells of all changes up to this stamp. */
  readonly written: StampText
  /** Cached elements. Each comes from a decided change, and is at least as new as `written`. */
  readonly known: KnownElements | undefined
  /** Whether the header's changes need new stamps, as a repair cutoff may refuse the old ones. */
  readonly mustRenew: boolean
}

export interface SessionHost extends ScanPorts {
  readonly listedBytesMax: number
  sourceOf(generation: Generation, level: ConsistencyCode): CellSource
  remembered(key: Buffer, header: Header): CachedGeneration
  /** Whether the header's elements have reached this datacenter: see `needsProof`. */
  isProven(key: Buffer, header: Header): Promise<boolean>
  /** Returns a new `Generation`, without cells, in the partition of `key`. */
  newGeneration(key: Buffer, moment: string): Generation
  /** The time for the stamps of changes. */
  stampTimeMs(): number
}

/**
 * What an `ElementSession` is used for:
 *
 * - 'change': a Paxos round or a transaction. Both check afterwards that the collections' headers
 *   are still current, so a cell that is newer than its header does no harm.
 * - A consistency level: a read at that level. At a quorum level, the session notices cells that
 *   are newer than their header: see `isOutdated`.
 */
export type SessionMode = 'change' | ConsistencyCode

/** The most bytes that an operation reads, except in long scans. Elements add `ELEMENT_BYTES`. */
const READ_BYTES_MAX = 64 * 1024 * 1024
const ELEMENT_BYTES = 48
/** After this many failed attempts that had to wait for elements, `isOvertaken` is set. */
const SLOW_ATTEMPTS_MAX = 3
const NOTHING = Buffer.alloc(0)
const NO_TAG = NO_STAMP.slice(momentOf(NO_STAMP).length)

interface Source {
  readonly reader: ElementReader
  readonly remembered: CachedGeneration
}

/**
 * Gives access to large collections during one Paxos round, one attempt of a transaction, or one
 * read. The session's operations run synchronously, on guessed elements (`ElementReader`). Then
 * `confirm` checks the guesses, and the operations run again until all guesses were right. Each
 * such pass is called a run.
 *
 * If a session changes a key several times, only the last of the resulting headers is stored. So
 * all these changes share one stamp. "Rule n" refers to the list in `headers.ts`.
 */
export class ElementSession {
  /** Whether an operation has found or made a large collection. */
  isUsed = false
  /** Whether a read has found a cell that is newer than its header, and so must start again. */
  isOutdated = false
  /** The size of the longest list of changes among the headers that this run has made. */
  listedBytes = 0
  /** The bytes read in the current run. `readBefore` is the part that earlier operations read. */
  readBytes = 0
  /**
   * Whether other writers keep changing the key first, so that the caller should lock it. This is
   * so if several attempts have failed after waiting for elements, or one has failed after a long
   * scan.
   */
  readonly isOvertaken: boolean
  /** The number of earlier attempts that waited for elements. `isSlow`: this attempt has too. */
  private readonly slowAttempts: number
  private isSlow = false
  private readBefore = 0
  private state: SessionState | undefined

  /** @param earlier The previous attempt. The results of its long scans may be reused. */
  constructor(
    private readonly host: SessionHost,
    private readonly mode: SessionMode,
    earlier?: ElementSession,
  ) {
    const scans = earlier?.isOutdated === false ? earlier.state?.scans : undefined
    this.slowAttempts = earlier === undefined ? 0 : earlier.slowAttempts + Number(earlier.isSlow)
    this.isOvertaken = this.slowAttempts >= SLOW_ATTEMPTS_MAX || scans?.hasRun === true
    scans?.forget()
    if (scans !== undefined) this.state = new SessionState(scans)
  }

  /** Whether the results of the current run are valid without a call of `confirm`. */
  get isConfirmed(): boolean {
    const { state } = this
    return state === undefined || !(state.scans.isWanted || state.readers.some(hasGuessed))
  }

  /**
   * Whether `confirm` would read at LOCAL_QUORUM outside the home (the datacenters that run Paxos).
   * Elements are written at QUORUM, which waits only for the home. So such a read is valid only if
   * `areProven` confirms that the elements have arrived here.
   */
  get needsProof(): boolean {
    return !this.isConfirmed && this.state!.outside.length > 0
  }

  async areProven(): Promise<boolean> {
    const proofs = this.use().outside.map(([key, header]) => this.host.isProven(key, header))
    return (await Promise.all(proofs)).every((isProven) => isProven)
  }

  /**
   * Whether an operation of the current run needs a long scan (`LongScans`). No further operation
   * should then begin in this run. That operation would not see the changes that follow from the
   * scan, so its own scans would be in vain.
   */
  get hasLongScan(): boolean {
    return this.state?.scans.isUsed === true
  }

  /** Call it before each operation, so that each has its own limit for reads. */
  beginOperation(): void {
    this.readBefore = this.readBytes
  }

  /** Decodes a header, once for each value. */
  headerOf(value: StoredValue, key: Buffer): Header {
    if (value instanceof HeaderValue) return value.header
    const { decoded } = this.use()
    const header = decoded.get(value.bytes) ?? Header.decode(value.bytes, key)
    decoded.set(value.bytes, header)
    return header
  }

  /** @throws RangeError if the header is damaged. */
  open(key: Buffer, header: Header): OpenCollection {
    const state = this.use()
    const [own, lineage] = state.derived.get(header) ?? this.adopt(state, key, header)
    return new OpenCollection(own, lineage)
  }

  /** Creates an empty large collection, with a new `Generation`. */
  create(key: Buffer, type: number): OpenCollection {
    const state = this.use()
    const generation = this.host.newGeneration(key, momentOf(this.stampAbove(state, NO_STAMP)))
    state.created.add(generation.id)
    const stamps = { latest: NO_STAMP, written: NO_STAMP }
    const fields = { type, generation, ...stamps, count: 0, bytes: 0, summary: NOTHING }
    return this.open(key, Header.of(fields, new ChangeList()))
  }

  /** Whether this session has created the generation, so that nothing else knows of it yet. */
  hasCreated({ id }: Generation): boolean {
    return this.state?.created.has(id) === true
  }

  /**
   * Checks the current run's guesses against the replicas, and does the run's long scans.
   * @param onStep Called after each read from the replicas, and for each page of a scan.
   * @returns whether the run's results count. Otherwise the operations must run again.
   * @throws CassioError like all reads.
   */
  async confirm(deadlineMs: number, onStep?: () => void): Promise<boolean> {
    const { readers, scans } = this.use()
    this.isSlow = true
    const checks = readers.filter(hasGuessed).map((reader) => reader.confirm(deadlineMs, onStep))
    const isRight = (await Promise.all(checks)).every((each) => each)
    if (isRight && !scans.isWanted) return true
    const goesOn = () => {
      onStep?.()
      return !this.isOutdated
    }
    if (isRight) await scans.runWanted(deadlineMs, goesOn)
    this.rewind()
    return false
  }

  /** Discards the current run. */
  rewind(): void {
    this.readBytes = 0
    this.readBefore = 0
    this.listedBytes = 0
    this.state?.scans.forget()
    this.state?.derived.clear()
    this.state?.decoded.clear()
    for (const reader of this.state?.readers ?? []) reader.forget()
  }

  private use(): SessionState {
    this.isUsed = true
    this.state ??= new SessionState(new LongScans(this.host))
    return this.state
  }

  /** Prepares a stored header for commands: drops the changes known to be written (rule 3). */
  private adopt(state: SessionState, key: Buffer, stored: Header): [Header, Lineage] {
    const { reader, remembered } = this.sourceFor(state, key, stored)
    const { written, mustRenew } = remembered
    const storedLatest = stored.fields.latest
    let next: StampText | undefined
    const stamp = () => {
      next ??= this.stampAbove(state, storedLatest > written ? storedLatest : written)
      return next
    }
    let header = stored
    if (written !== stored.fields.written || (mustRenew && stored.listedBytes > 0)) {
      const changes = new ChangeList()
      for (const change of storedLatest > written ? stored.changes.all() : []) {
        if (change.stamp > written) changes.add(mustRenew ? { ...change, stamp: stamp() } : change)
      }
      header = Header.of({ ...stored.fields, written }, changes)
    }
    let digest: string | undefined
    const lineage: Lineage = {
      reader,
      stamp,
      storedDigest: () => {
        digest ??= sha256Hex(stored.encoded)
        return digest
      },
      storedChanges: header.changes.log.length,
      listedBytesMax: this.host.listedBytesMax,
      onRead: (elements, bytes) => this.count(elements * ELEMENT_BYTES + bytes),
      onChanged: (changed) => {
        this.listedBytes = Math.max(this.listedBytes, changed.listedBytes)
        state.derived.set(changed, [changed, lineage])
      },
      scan: (inputs, steps) => state.scans.scan(inputs, steps),
    }
    state.derived.set(stored, [header, lineage])
    return [header, lineage]
  }

  /** Returns a collection's reader. Runs share it, so each finds what earlier runs have read. */
  private sourceFor(state: SessionState, key: Buffer, header: Header): Source {
    const { generation, written, latest } = header.fields
    const { host, mode } = this
    const name = mode === 'change' ? generation.id : generation.id + latest + written
    const earlier = state.sources.get(name)
    if (earlier !== undefined && earlier.remembered.written >= written) return earlier
    const remembered =
      mode === 'change' && !this.hasCreated(generation)
        ? host.remembered(key, header)
        : { written, known: undefined, mustRenew: false }
    let cells = host.sourceOf(generation, mode === 'change' ? ConsistencyLevel.QUORUM : mode)
    if (cells.level === ConsistencyLevel.LOCAL_QUORUM) state.outside.push([key, header])
    if (mode === ConsistencyLevel.QUORUM || mode === ConsistencyLevel.LOCAL_QUORUM) {
      // An element that the header does not list was last changed at or before `written` (rule 4).
      const onCell = (cell: Buffer) => {
        if (stampText(cell, CELL_STAMP_AT) <= written) return
        if (header.changes.get(nameIn(cell)) === undefined) this.isOutdated = true
      }
      cells = { ...cells, onCell }
    }
    const source = { reader: new ElementReader(cells, remembered.known), remembered }
    state.sources.set(name, source)
    state.readers.push(source.reader)
    return source
  }

  /** Returns the stamp for changes after `latest` (rule 1). It comes from the clock, not Paxos. */
  private stampAbove(state: SessionState, latest: StampText): StampText {
    state.nowMs ??= Math.floor(this.host.stampTimeMs())
    let ms = stampTextMs(latest)
    let counter = Number.parseInt(latest.slice(12, 16), 16) + 1
    if (ms < state.nowMs || counter > STAMP_COUNTER_MAX) {
      ms = Math.max(ms + 1, state.nowMs)
      counter = 0
    }
    const msText = counter === 0 ? ms.toString(16).padStart(12, '0') : latest.slice(0, 12)
    return msText + counter.toString(16).padStart(4, '0') + NO_TAG
  }

  private count(bytes: number): void {
    this.readBytes += bytes
    if (this.readBytes - this.readBefore <= READ_BYTES_MAX) return
    const message = `one command or transaction can read ${READ_BYTES_MAX} bytes of elements`
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', `${message}; read fewer at a time`)
  }
}

/** Created lazily, because most sessions meet no large collection. */
class SessionState {
  /** Maps each header that was opened or made to the header that commands use, and its lineage. */
  readonly derived = new Map<Header, [Header, Lineage]>()
  readonly decoded = new Map<Buffer, Header>()
  readonly sources = new KeyMap<Source>()
  readonly readers: ElementReader[] = []
  /** The collections that are read at LOCAL_QUORUM outside their home datacenters. */
  readonly outside: [key: Buffer, header: Header][] = []
  readonly created = new Set<string>()
  nowMs: number | undefined

  constructor(readonly scans: LongScans) {}
}

function hasGuessed(reader: ElementReader): boolean {
  return reader.hasGuessed
}
