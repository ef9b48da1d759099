import type { Simulation } from '@cassiopeia/env'
import {
  type CopyRecord,
  chunkKey,
  copyKey,
  encodeCopy,
  encodeFile,
  fileKey,
} from '@cassiopeia/files'
import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  type Keyspace,
  pack,
  sha256Of,
  writeCell,
} from '@cassiopeia/protocol'
import { type Cut, type CutOptions, MemoryCells, type PointName } from '../../src'
import type { LiveCluster, RunLock } from '../../src/runner/live-cluster'
import type { ReportedBackup } from '../../src/state/backup-state'

export const PARTITION_BITS = 10
export const EPOCH_MS = Date.UTC(2025, 0, 1)
const CHUNK_BYTES = 512 * 1024

export interface ModelFile {
  readonly upload: Buffer
  readonly sha256: Buffer
  readonly content: Buffer
}

function cellOf(key: Buffer, value: Buffer, flags = 0): Buffer {
  const cell = Buffer.alloc(cellBytes(key.length, value.length))
  writeCell(cell, 0, key, value, flags, 0)
  return cell
}

function chunksIn(content: Buffer): Buffer[] {
  const length = Math.ceil(content.length / CHUNK_BYTES)
  return Array.from({ length }, (_, i) => content.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES))
}

/** The contents of a cut. */
export interface Snapshot {
  readonly cells: readonly Buffer[]
  readonly files: readonly ModelFile[]
}

/** A cluster without replicas, which remembers the state at each of its cuts. */
export class ModelCluster implements LiveCluster {
  readonly snapshots: Map<number, Snapshot> = new Map()
  readonly reports: ReportedBackup[] = []
  readonly files: Map<string, ModelFile> = new Map()
  readonly damagedFiles: Set<string> = new Set()
  /** The files of which the replicas have no chunks, by their SHA-256. */
  readonly withoutChunks: Set<string> = new Set()
  fileBytesRead = 0
  openCuts = 0
  skewMs = 0
  isBeingRestored = false
  /** Makes the next cuts full ones. */
  fullBecause: string | undefined
  failure: CassioError | undefined
  afterCut: (() => void) | undefined
  /** False is a cluster with full disks, or a backup made by 0.4.0. */
  keepsHistory = true
  /** The keyspaces of the next cuts, which have no cells. */
  keyspaces: Keyspace[] = []
  lacking: Keyspace[] | undefined
  private readonly history = new Set<string>()
  private readonly cells = new Map<string, Buffer>()
  private version = 0
  private holder: AbortController | undefined

  constructor(
    private readonly simulation: Simulation,
    readonly id: string = 'c1'.repeat(16),
  ) {}

  /** Returns a copy with the same id, as from snapshots of all disks. */
  twin(): ModelCluster {
    const twin = new ModelCluster(this.simulation, this.id)
    for (const [key, cell] of this.cells) twin.cells.set(key, cell)
    for (const [key, file] of this.files) twin.files.set(key, file)
    for (const [atMs, snapshot] of this.snapshots) twin.snapshots.set(atMs, snapshot)
    for (const name of this.history) twin.history.add(name)
    twin.reports.push(...this.reports)
    twin.version = this.version
    return twin
  }

  /** @param value Undefined deletes the key. */
  set(name: string | Buffer, value: string | Buffer | undefined): void {
    const [key, bytes] = [Buffer.from(name), Buffer.from(value ?? '')]
    const cell = cellOf(key, bytes, value === undefined ? CellFlag.tombstone : 0)
    cell.writeUInt32BE(++this.version, CELL_STAMP_AT)
    this.cells.set(key.toString('hex'), cell)
  }

  putFile(content: Buffer, upload = sha256Of(Buffer.from(`${this.version}`)).subarray(16)) {
    const file: ModelFile = { upload, sha256: sha256Of(content), content }
    const pieces = Buffer.concat(chunksIn(content).map((chunk) => sha256Of(chunk)))
    const about = { sha1: Buffer.alloc(20), references: 1, type: '', name: '', storedAtMs: 0 }
    const record = { size: content.length, chunkBytes: CHUNK_BYTES, upload, pieces, ...about }
    this.set(fileKey(file.sha256), encodeFile(record))
    this.files.set(file.sha256.toString('hex'), file)
    return file
  }

  deleteFile({ sha256 }: ModelFile): void {
    this.set(fileKey(sha256), undefined)
    this.files.delete(sha256.toString('hex'))
  }

  setCopy({ upload, sha256, content }: ModelFile, phase: CopyRecord['phase']): void {
    const place = { address: 's3://files', clusterId: this.id, upload, id: Buffer.alloc(8) }
    const file = { sha256, size: content.length, chunkBytes: CHUNK_BYTES, storedAtMs: 0 }
    this.set(copyKey(upload), encodeCopy({ ...place, ...file, phase, next: 0, retiredAtMs: 0 }))
  }

  /** Ends the lock as its time to live would. A paused holder does not notice that. */
  expireLock({ isNoticed = false } = {}): void {
    if (isNoticed) this.holder?.abort()
    this.holder = undefined
  }

  async connect(): Promise<string> {
    if (this.failure !== undefined) throw this.failure
    return this.id
  }

  async tryLock(): Promise<RunLock | undefined> {
    if (this.holder !== undefined) return undefined
    const own = new AbortController()
    this.holder = own
    return {
      signal: own.signal,
      isHeld: async () => this.holder === own,
      release: async () => {
        if (this.holder === own) this.holder = undefined
      },
    }
  }

  async isRestoring(): Promise<boolean> {
    return this.isBeingRestored
  }

  async takeCut({ since }: CutOptions): Promise<Cut> {
    await this.simulation.sleep(2)
    const takenAtMs = Math.floor(EPOCH_MS + this.simulation.nowMs + this.skewMs)
    const cells = [...this.cells.values()]
    this.snapshots.set(takenAtMs, { cells, files: [...this.files.values()] })
    const isIncrement = since !== undefined && this.fullBecause === undefined
    const floor = isIncrement ? Number(String(since)) : 0
    const changed = cells.filter((cell) => cell.readUInt32BE(CELL_STAMP_AT) > floor)
    const source = MemoryCells.of(changed, PARTITION_BITS, 200)
    const next = Buffer.from(`${this.version}`)
    const chunks = [...this.files]
      .filter(([sha256]) => !this.withoutChunks.has(sha256))
      .flatMap(([, { upload, content }]) =>
        chunksIn(content).map((chunk, i) => cellOf(chunkKey(upload, i), chunk)),
      )
    this.openCuts += 1
    this.afterCut?.()
    return {
      ...{ clusterId: this.id, takenAtMs, featureLevel: 4, access: pack('users'), next },
      ...{ isIncrement, fullBecause: this.fullBecause, heldMs: 1, partitionBits: PARTITION_BITS },
      lineage: { nodes: [['a', 'a:1']], members: ['a'] },
      keyspaces: this.keyspaces.map((keyspace) => ({ ...keyspace, isWhole: true })),
      lacking: this.lacking,
      whole: MemoryCells.of([...cells, ...chunks], PARTITION_BITS),
      records: () => source.records(),
      cells: () => source.cells(),
      close: async () => {
        this.openCuts -= 1
      },
    }
  }

  async readFile(sha256: string, start: number, end: number) {
    if (this.damagedFiles.has(sha256)) throw new CassioError('CASSIO_CORRUPT', 'a part is lost')
    const bytes = this.files.get(sha256)?.content.subarray(start, end)
    if (bytes === undefined) return undefined
    this.fileBytesRead += bytes.length
    return (async function* () {
      yield bytes
    })()
  }

  async report(backup: ReportedBackup): Promise<void> {
    this.reports.push(backup)
  }

  async reportedAtMs(): Promise<number | undefined> {
    return this.reports.flatMap(({ takenAtMs }) => takenAtMs ?? []).at(-1)
  }

  async hasNoted({ name }: PointName): Promise<boolean> {
    return this.history.has(name)
  }

  async note({ name }: PointName): Promise<boolean> {
    if (this.keepsHistory) this.history.add(name)
    return this.keepsHistory
  }

  async letExpire(): Promise<void> {}
}
