/** Shared by the tests of this package: cells, a client, a simple model, and seeds. */
import { type Disk, type DiskFile, type SimProcess, Simulation } from '@cassiopeia/env'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellKey,
  cellKeyLength,
  cellSize,
  isTombstone,
  keyHash,
  localPartitionOf,
  reconcile,
  setCellExpiryMs,
  ValueKind,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import {
  type CellStore,
  openCellStore,
  type ReadSink,
  type StoreOptions,
  type StorePorts,
  type WriteSink,
} from '../src'
import { openEmbedded } from '../src/open-store'

export const PARTITIONS = 16

export interface CellFields {
  readonly key: string | Buffer
  readonly ms: number
  readonly counter?: number
  readonly value?: string | Buffer
  readonly tombstone?: boolean
  readonly expiryMs?: number
  readonly clientStamp?: boolean
}

export function makeCell(fields: CellFields): Buffer {
  const key = Buffer.from(fields.key)
  const value = Buffer.from(fields.tombstone === true ? '' : (fields.value ?? ''))
  const flags =
    (fields.tombstone === true ? CellFlag.tombstone : 0) |
    (fields.expiryMs === undefined ? 0 : CellFlag.expires) |
    (fields.clientStamp === true ? CellFlag.clientStamp : 0)
  const cell = Buffer.alloc(cellBytes(key.length, value.length))
  writeCell(cell, 0, key, value, flags, ValueKind.bytes)
  writeStamp(cell, CELL_STAMP_AT, fields.ms, fields.counter ?? 0, Buffer.alloc(8, 7))
  if (fields.expiryMs !== undefined) setCellExpiryMs(cell, 0, fields.expiryMs)
  return cell
}

export function partitionOf(hash: number): number {
  return Math.floor(hash / 2 ** 32) % PARTITIONS
}

function partitionOfKey(hash: number, bytes: Uint8Array, from: number, to: number): number {
  return localPartitionOf(bytes, from, to) ?? partitionOf(hash)
}

/** A client with promises for writes and return values for reads. It copies all cells. */
export class TestClient implements WriteSink, ReadSink {
  private readonly waiting = new Map<number, (result: Buffer | undefined | CassioError) => void>()
  private nextToken = 0
  private found: Buffer | undefined
  private readFailure: CassioError | undefined

  constructor(readonly store: CellStore) {}

  /** Resolves to the newer cell if this one lost against it, otherwise to undefined. */
  write(cell: Buffer): Promise<Buffer | undefined> {
    const token = this.nextToken
    this.nextToken += 1
    const keyTo = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
    const hash = keyHash(cell, CELL_HEADER_BYTES, keyTo)
    const partition = partitionOfKey(hash, cell, CELL_HEADER_BYTES, keyTo)
    return new Promise((resolve, reject) => {
      this.waiting.set(token, (result) => {
        if (result instanceof Error) reject(result)
        else resolve(result)
      })
      this.store.write(cell, 0, partition, hash, this, token)
      // `write` copies the cell before it returns, and calls the sink only later.
      if (!this.waiting.has(token)) throw new Error('the sink was called from inside write')
    })
  }

  /** Reads at once, even if the store has to read a file. */
  read(key: string | Buffer): Buffer | undefined {
    const { bytes, hash } = framed(key)
    this.found = undefined
    this.readFailure = undefined
    const partition = partitionOfKey(hash, bytes, 2, bytes.length - 2)
    this.store.readSync(bytes, 2, bytes.length - 2, partition, hash, this, READ_TOKEN)
    if (this.readFailure !== undefined) throw this.readFailure
    return this.found
  }

  /** Reads like a server, without blocking on files. */
  readLater(key: string | Buffer): Promise<Buffer | undefined> {
    const { bytes, hash } = framed(key)
    return new Promise((resolve, reject) => {
      const sink: ReadSink = {
        onRead: (_token, cell, at) => {
          resolve(cell === undefined ? undefined : copyCell(cell, at))
        },
        onReadFailed: (_token, error) => reject(error),
      }
      this.store.read(bytes, 2, bytes.length - 2, partitionOf(hash), hash, sink, READ_TOKEN)
      // The store has its own copy of the key if it answers later.
      bytes.fill(0)
    })
  }

  async scan(partition: number, afterKey?: Buffer): Promise<Buffer[]> {
    const cells: Buffer[] = []
    await this.store.scan(partition, partition, afterKey, (cell, at) => {
      cells.push(copyCell(cell, at))
      return true
    })
    return cells
  }

  async all(): Promise<Buffer[]> {
    const cells: Buffer[] = []
    for (let p = 0; p < PARTITIONS; p += 1) cells.push(...(await this.scan(p)))
    return cells
  }

  onWritten(token: number, newest: Buffer | undefined, newestAt: number): void {
    this.answer(token, newest === undefined ? undefined : copyCell(newest, newestAt))
  }

  onWriteFailed(token: number, error: CassioError): void {
    this.answer(token, error)
  }

  onRead(_token: number, cell: Buffer | undefined, at: number): void {
    this.found = cell === undefined ? undefined : copyCell(cell, at)
  }

  onReadFailed(_token: number, error: CassioError): void {
    this.readFailure = error
  }

  private answer(token: number, result: Buffer | undefined | CassioError): void {
    const settle = this.waiting.get(token)
    if (settle === undefined) throw new Error(`write ${token} was answered twice`)
    this.waiting.delete(token)
    settle(result)
  }
}

const READ_TOKEN = 7

/** A key inside a larger buffer, and its hash. */
function framed(key: string | Buffer): { bytes: Buffer; hash: number } {
  const bytes = Buffer.concat([Buffer.from('--'), Buffer.from(key), Buffer.from('--')])
  return { bytes, hash: keyHash(bytes, 2, bytes.length - 2) }
}

export function copyCell(cell: Buffer, at: number): Buffer {
  return Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
}

/** The simplest possible store: a Map with the newest cell of every key. */
export class Model {
  readonly cells = new Map<string, Buffer>()

  /** @returns the newer cell if this one lost against it. */
  write(cell: Buffer): Buffer | undefined {
    const key = cellKey(cell, 0).toString('latin1')
    const old = this.cells.get(key)
    if (old !== undefined && reconcile(cell, 0, old, 0) < 0) return old
    this.cells.set(key, cell)
    return undefined
  }

  /** Deletes all keys of these partitions. */
  drop(partitions: readonly number[]): void {
    for (const [name, cell] of this.cells) {
      const key = cellKey(cell, 0)
      if (partitions.includes(partitionOf(keyHash(key, 0, key.length)))) this.cells.delete(name)
    }
  }

  copy(): Model {
    const copy = new Model()
    for (const [key, cell] of this.cells) copy.cells.set(key, cell)
    return copy
  }

  read(key: string): Buffer | undefined {
    return this.cells.get(Buffer.from(key).toString('latin1'))
  }

  scan(partition: number, afterKey?: Buffer): Buffer[] {
    return [...this.cells.values()]
      .filter((cell) => {
        const key = cellKey(cell, 0)
        const within = partitionOf(keyHash(key, 0, key.length)) === partition
        return within && (afterKey === undefined || key.compare(afterKey) > 0)
      })
      .sort((a, b) => cellKey(a, 0).compare(cellKey(b, 0)))
  }

  get tombstones(): number {
    return [...this.cells.values()].filter((cell) => isTombstone(cell, 0)).length
  }

  get cellBytes(): number {
    return [...this.cells.values()].reduce((sum, cell) => sum + cell.length, 0)
  }
}

/** Compares all cells of a store with a model. */
export async function expectSame(client: TestClient, model: Model): Promise<void> {
  const expected: Buffer[] = []
  for (let p = 0; p < PARTITIONS; p += 1) expected.push(...model.scan(p))
  const actual = await client.all()
  expect(describeCells(actual)).toEqual(describeCells(expected))
}

export function describeCells(cells: readonly Buffer[]): string[] {
  return cells.map((cell) => cell.toString('hex'))
}

export interface TestOptions extends Partial<StoreOptions> {
  /** `openClient` raises the store to this level, as a node's cluster map does. */
  readonly featureLevel?: number | undefined
}

export async function openClient(
  ports: StorePorts,
  { featureLevel, ...options }: TestOptions = {},
): Promise<TestClient> {
  const store = await openCellStore(storeOptions(options), ports)
  if (featureLevel !== undefined) await store.raiseFeatureLevel(featureLevel)
  return new TestClient(store)
}

/** Like `openClient`, but the store keeps watermarks, as that of `openStore` does. */
export async function openEmbeddedClient(
  ports: StorePorts,
  options: TestOptions = {},
): Promise<TestClient> {
  return new TestClient(await openEmbedded(storeOptions(options), ports))
}

export function storeOptions(options: TestOptions = {}): StoreOptions {
  const onFatal = (error: CassioError) => {
    throw new Error(`unexpected fatal error: ${error.message}`)
  }
  // Uses another thread for writes and reads, because more can go wrong there: they may still be
  // active when the process ends.
  const inlineWriteBytesMax = 0
  const readInPlace = false
  return {
    directory: '/data',
    partitions: PARTITIONS,
    partitionOf: partitionOfKey,
    inlineWriteBytesMax,
    readInPlace,
    onFatal,
    ...options,
  }
}

export const LOG_DIRECTORY = '/data/commit-log'

export function logFile(number: number): string {
  return `${LOG_DIRECTORY}/${String(number).padStart(16, '0')}.log`
}

/** Creates a simulation with one process. */
export function simulate(seed: number): { sim: Simulation; node: SimProcess } {
  const sim = new Simulation({ seed })
  return { sim, node: sim.process('node') }
}

/** Replaces a file of a closed store, as damage or an operator might. */
export async function plant(sim: Simulation, node: SimProcess, path: string, bytes: Buffer) {
  await sim.run(async () => {
    const { disk } = node.ports
    if (node.disk.paths().includes(path)) await disk.unlink(path)
    const file = await disk.open(path, 'create')
    await file.append([bytes])
    await file.sync()
    await file.close()
    await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')))
  })
}

/** A disk that records each call on a file, for example 'sync /data/commit-log/…'. */
export function recordingDisk(disk: Disk, calls: string[]): Disk {
  const wrap = (file: DiskFile, path: string): DiskFile => ({
    size: () => file.size(),
    read: (target, offset) => file.read(target, offset),
    readSync: (target, offset) => file.readSync(target, offset),
    close: () => file.close(),
    appendSync(buffers) {
      calls.push(`append ${path}`)
      file.appendSync(buffers)
    },
    append(buffers) {
      calls.push(`append ${path}`)
      return file.append(buffers)
    },
    sync() {
      calls.push(`sync ${path}`)
      return file.sync()
    },
    preallocate(length) {
      calls.push(`preallocate ${path}`)
      return file.preallocate(length)
    },
    truncate(length) {
      calls.push(`truncate ${path}`)
      return file.truncate(length)
    },
  })
  return {
    open: async (path, mode) => wrap(await disk.open(path, mode), path),
    openSync: (path) => wrap(disk.openSync(path), path),
    readFile: (path) => disk.readFile(path),
    list: (path) => disk.list(path),
    makeDirectory: (path) => disk.makeDirectory(path),
    rename: (from, to) => disk.rename(from, to),
    unlink: (path) => disk.unlink(path),
    link: (from, to) => disk.link(from, to),
    freeBytes: (path) => disk.freeBytes(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    lock: (path) => disk.lock(path),
  }
}
