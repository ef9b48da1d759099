/** A fixed workload that uses the disk in every way a store does, and checks of the result. */
import type { SimProcess, Simulation } from '@cassiopeia/env'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  cellKey,
  cellKeyLength,
  cellSize,
  compareStamps,
  isExpired,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import type { StoreStats } from '../src'
import { tableName } from '../src/file-names'
import { decodeManifest } from '../src/manifest/format'
import { readRecord } from '../src/record-file'
import { valueFilePath } from '../src/values/value-file-id'
import {
  type CellFields,
  makeCell,
  openEmbeddedClient,
  partitionOf,
  type TestClient,
  type TestOptions,
} from './support'

const DIRECTORY = '/data'
/** Very small limits, so that about 200 operations write dozens of files. */
export const TINY: TestOptions = {
  memoryBytesMax: 1024 * 1024,
  memtableBytes: 4 * 1024,
  segmentBytes: 12 * 1024,
  blockBytes: 512,
  tableBytes: 4 * 1024,
  diskReserveBytes: 1024 * 1024,
  valueFileBytesMin: 300,
}
const KEYS = 48
/** Partitions to drop: the first contains ten of the keys, the second none. */
const DROPPED = [2, 9]
/** Number of additional keys whose values expire during the workload. */
const EXPIRING_KEYS = 6
/** Virtual time after which every operation must have settled, retries included. */
const STEP_LIMIT_MS = 20_000
const RUN_LIMIT_MS = 600_000
const STAMP_AT = 8
/**
 * Errors that a failing disk may cause. It must not cause reports of damage or broken invariants.
 */
const LEGAL_CODES: readonly string[] = ['CASSIO_STORAGE', 'CASSIO_DISK_FULL', 'CASSIO_CLOSED']

export type Outcome = 'given' | 'acknowledged' | 'refused' | 'unknown'

interface Attempt {
  readonly cell: Buffer
  readonly group: number
  outcome: Outcome
  /**
   * The state of a drop of its partition. A failed drop may have removed any part of the partition.
   */
  drop: 'none' | 'given' | 'failed' | 'done'
}

interface Snapshot {
  readonly directory: string
  /** The cells that the snapshot may contain. */
  readonly allowed: Allowed
}

/** For each key the cells that a read may return. `undefined` means that the key may be missing. */
type Allowed = Map<string, (Buffer | undefined)[]>

/**
 * One run of the workload on a disk that may fail at any call. The run continues after an operation
 * that fails. Results that are wrong on any disk are added to `problems`.
 */
export class CrashWorkload {
  readonly problems: string[] = []
  readonly snapshots: Snapshot[] = []
  readonly stats: StoreStats[] = []
  finished = false
  /** Descriptions of the operations that have not settled yet. */
  private readonly pending = new Map<number, string>()
  private readonly attempts: Attempt[] = []
  private nextPending = 0
  private nextGroup = 0
  private fatals = 0

  constructor(
    readonly sim: Simulation,
    readonly node: SimProcess,
  ) {}

  async run(): Promise<void> {
    await this.phase({ compression: 'none' }, async (client) => {
      await this.fill(client, 0, 9)
      await this.reads(client)
      await this.step('flush', client.store.flush())
      await this.fill(client, 9, 14)
      await this.deletes(client, 0, 6)
      await this.older(client)
      await this.step('compact', client.store.compact())
      await this.reads(client)
      await this.drop(client, DROPPED)
      await this.fill(client, 14, 20)
      await this.snapshot(client, '/first')
    })
    await this.phase({ compression: 'deflate' }, async (client) => {
      await this.reads(client)
      await this.fill(client, 20, 26)
      await this.deletes(client, 6, 12)
      await this.step('flush', client.store.flush())
      await this.drop(client, DROPPED)
      await this.fill(client, 26, 31)
      await this.sim.sleep(60)
      await this.step('compact', client.store.compact())
      await this.snapshot(client, '/second')
      await this.deletes(client, 12, 15)
      await this.fill(client, 31, 34)
      await this.step('verify', client.store.verify())
      await this.reads(client)
    })
    this.finished = true
  }

  /** Advances the simulation until the run ends. Operations that never settle become problems. */
  async runToEnd(): Promise<void> {
    await this.sim.run(this.run(), { limitMs: RUN_LIMIT_MS })
    for (const what of this.pending.values()) this.problems.push(`${what} never settled`)
  }

  /** What reads may return, given the outcomes so far. */
  allowed(): Allowed {
    const byKey = new Map<string, Attempt[]>()
    for (const attempt of this.attempts) {
      const key = keyOf(attempt.cell)
      const list = byKey.get(key)
      if (list === undefined) byKey.set(key, [attempt])
      else list.push(attempt)
    }
    const allowed: Allowed = new Map()
    for (const [key, attempts] of byKey) {
      const settled = attempts.filter(({ outcome }) => outcome === 'acknowledged')
      const newest = newestOf(settled.filter(({ drop }) => drop !== 'done'))
      const above = attempts.filter(
        ({ cell, outcome, drop }) =>
          (outcome === 'unknown' || outcome === 'given') &&
          drop !== 'done' &&
          (newest === undefined || compareStamps(cell, STAMP_AT, newest, STAMP_AT) > 0),
      )
      const right = [newest, ...above.map(({ cell }) => cell)]
      const dropOfNewest = settled.find(({ cell }) => cell === newest)?.drop
      if (dropOfNewest === 'given' || dropOfNewest === 'failed') right.push(undefined)
      if (dropOfNewest === 'failed') right.push(...settled.map(({ cell }) => cell))
      allowed.set(key, right)
    }
    return allowed
  }

  /**
   * The cells of the last group, if its outcome is still unknown. They were written in one turn.
   */
  groupUnderWay(): Buffer[] {
    const group = this.attempts.filter((attempt) => attempt.group === this.nextGroup - 1)
    return group.every(({ outcome }) => outcome === 'given') ? group.map(({ cell }) => cell) : []
  }

  private async phase(
    options: TestOptions,
    steps: (client: TestClient) => Promise<void>,
  ): Promise<void> {
    this.fatals = 0
    const onFatal = () => {
      this.fatals += 1
    }
    // Every second phase writes on the event loop, the others on another thread.
    const inlineWriteBytesMax = this.stats.length % 2 === 0 ? 0 : 64 * 1024
    const opening = openEmbeddedClient(this.node.ports, {
      ...TINY,
      inlineWriteBytesMax,
      ...options,
      onFatal,
    })
    const client = await this.step('open', opening)
    if (client === undefined) return
    await steps(client)
    this.stats.push(client.store.stats())
    await this.step('close', client.store.close())
    if (this.fatals > 1) this.problems.push(`onFatal was called ${this.fatals} times`)
  }

  /** Writes groups of 1 to 7 cells, each group in one turn, with values of 30 to 400 bytes. */
  private async fill(client: TestClient, from: number, to: number): Promise<void> {
    for (let group = from; group < to; group += 1) {
      const cells: CellFields[] = []
      for (let i = 0; i <= (group * 5) % 7; i += 1) {
        const key = `key-${(group * 11 + i * 5) % KEYS}`
        const size = 30 + ((group * 97 + i * 61) % 370)
        cells.push({ key, ms: this.nextMs(i), value: Buffer.alloc(size, `${group}.${i} `) })
      }
      if (group % 4 === 0) {
        const expiryMs = this.node.ports.clock.wallMs() + 40
        const key = `brief-${(group / 4) % EXPIRING_KEYS}`
        cells.push({ key, ms: this.nextMs(90), value: 'soon gone', expiryMs })
      }
      await this.write(client, cells)
    }
  }

  private async deletes(client: TestClient, from: number, to: number): Promise<void> {
    const cells: CellFields[] = []
    for (let i = from; i < to; i += 1) {
      cells.push({ key: `key-${(i * 7) % KEYS}`, ms: this.nextMs(i), tombstone: true })
    }
    await this.write(client, cells)
  }

  /** Writes cells that are older than the stored ones, which the store finds only in tables. */
  private async older(client: TestClient): Promise<void> {
    await this.write(client, [
      { key: 'key-0', ms: 2, value: 'late' },
      { key: 'key-5', ms: 3, value: 'late' },
    ])
  }

  private async write(client: TestClient, fields: readonly CellFields[]): Promise<void> {
    const group = this.nextGroup
    this.nextGroup += 1
    const writes = fields.map((each) => {
      const attempt: Attempt = { cell: makeCell(each), group, outcome: 'given', drop: 'none' }
      this.attempts.push(attempt)
      return client.write(attempt.cell).then(
        () => {
          attempt.outcome = 'acknowledged'
        },
        (error: CassioError) => {
          attempt.outcome = error.applied === 'none' ? 'refused' : 'unknown'
          this.noteError('write', error)
        },
      )
    })
    await this.step('write', Promise.all(writes), { mustSettle: true })
  }

  private async drop(client: TestClient, partitions: readonly number[]): Promise<void> {
    const concerned = this.attempts.filter(
      ({ cell, drop }) => drop !== 'done' && partitions.includes(partitionOf(hashOf(cell))),
    )
    const note = (drop: Attempt['drop']) => {
      for (const attempt of concerned) attempt.drop = drop
    }
    note('given')
    const dropped = client.store.drop(partitions).then(
      () => note('done'),
      (error) => {
        note('failed')
        throw error
      },
    )
    await this.step('drop', dropped)
  }

  private async reads(client: TestClient): Promise<void> {
    for (const problem of await readingProblems(client, this.node, this.allowed(), true)) {
      this.problems.push(`while it ran: ${problem}`)
    }
  }

  private async snapshot(client: TestClient, directory: string): Promise<void> {
    const key = `key-${this.snapshots.length}`
    const taken = client.store.snapshot(directory).then(() => true)
    // This write happens during the snapshot, which may contain it or not.
    await this.write(client, [{ key, ms: this.nextMs(1), value: directory }])
    const attempt = this.attempts.at(-1)!
    const { outcome } = attempt
    attempt.outcome = outcome === 'refused' ? 'refused' : 'unknown'
    const allowed = this.allowed()
    attempt.outcome = outcome
    if (await this.step('snapshot', taken)) this.snapshots.push({ directory, allowed })
  }

  /** A timestamp above all earlier ones. Several cells of a group may share a millisecond. */
  private nextMs(i: number): number {
    return 1_000 + this.nextGroup * 100 + i
  }

  /**
   * Waits for one operation, with a time limit because a flush waits for space on a full disk.
   *
   * @returns undefined if the operation failed or has not settled yet.
   */
  private async step<Result>(
    what: string,
    operation: Promise<Result>,
    { mustSettle = what === 'open' || what === 'close' } = {},
  ): Promise<Result | undefined> {
    const id = this.nextPending
    this.nextPending += 1
    this.pending.set(id, what)
    const noted = operation.then(
      (result) => {
        this.pending.delete(id)
        return result
      },
      (error) => {
        this.pending.delete(id)
        this.noteError(what, error)
        return undefined
      },
    )
    const result = await Promise.race([noted, this.sim.sleep(STEP_LIMIT_MS).then(() => undefined)])
    if (mustSettle && this.pending.has(id)) this.problems.push(`${what} hangs`)
    return result
  }

  private noteError(what: string, error: unknown): void {
    const { code, stack } = error as CassioError
    if (!LEGAL_CODES.includes(code)) this.problems.push(`${what} failed oddly: ${stack}`)
  }
}

/** Opens the store again on a healthy disk after the crash, and checks everything promised. */
export async function expectIntact(run: CrashWorkload): Promise<void> {
  const { sim, node } = run
  const allowed = run.allowed()
  const underWay = run.groupUnderWay()
  await sim.run(
    async () => {
      const client = await openEmbeddedClient(node.ports, TINY)
      await expectRight(client, node, allowed)
      await expectWhole(client, underWay)
      // The store accepts writes again, and the data survives a flush and a compaction.
      const added = makeCell({ key: 'afterwards', ms: 9_999_999, value: 'still alive' })
      expect(await client.write(added)).toBeUndefined()
      allowed.set('afterwards', [added])
      await client.store.flush()
      await expectRight(client, node, allowed)
      await client.store.compact()
      await expectRight(client, node, allowed)
      expect(await client.store.verify()).toMatchObject({ damages: [] })
      expect(client.store.stats().damages).toEqual([])
      await client.store.close()
      await expectNoOrphans(node)
      const again = await openEmbeddedClient(node.ports, TINY)
      await expectRight(again, node, allowed)
      await again.store.close()
      await expectNoOrphans(node)
      for (const snapshot of run.snapshots) {
        const copy = await openEmbeddedClient(node.ports, {
          ...TINY,
          directory: snapshot.directory,
        })
        await expectRight(copy, node, snapshot.allowed)
        await copy.store.close()
      }
    },
    { limitMs: RUN_LIMIT_MS },
  )
}

async function expectRight(client: TestClient, node: SimProcess, allowed: Allowed): Promise<void> {
  expect(await readingProblems(client, node, allowed, false)).toEqual([])
}

/** Checks that either all cells of one turn are stored or none of them. */
async function expectWhole(client: TestClient, group: readonly Buffer[]): Promise<void> {
  const values = group.filter((cell) => !isTombstone(cell, 0) && cell.readUIntBE(STAMP_AT, 6) > 999)
  const found = values.filter((cell) => client.read(keyOf(cell))?.equals(cell) === true)
  expect([0, values.length]).toContain(found.length)
}

/** Checks that the manifest knows every file of the store. */
async function expectNoOrphans(node: SimProcess): Promise<void> {
  const { disk } = node.ports
  const manifest = decodeManifest((await readRecord(disk, `${DIRECTORY}/MANIFEST`))!)
  const { tables, valueFiles } = manifest
  const directories = { log: `${DIRECTORY}/commit-log`, tables: `${DIRECTORY}/tables` }
  const expected = [
    ...tables.map(({ info }) => `${directories.tables}/${tableName(info.number)}`),
    ...valueFiles.map(({ file }) => valueFilePath(directories, file)),
  ]
  const files: string[] = []
  for (const directory of [directories.log, directories.tables]) {
    files.push(...(await disk.list(directory)).map((name) => `${directory}/${name}`))
  }
  expect(files.sort()).toEqual([...new Set(expected)].sort())
  // A store that has never written has no watermarks, and a crash may leave their temporary file.
  const names = (await disk.list(DIRECTORY)).filter((name) => !name.startsWith('watermarks'))
  expect(names).toEqual(['MANIFEST', 'commit-log', 'tables'])
}

/**
 * Reads every key in all three ways.
 *
 * @param mayFail If true, the disk may fail: an error is then no problem, but a wrong answer is.
 */
async function readingProblems(
  client: TestClient,
  node: SimProcess,
  allowed: Allowed,
  mayFail: boolean,
): Promise<string[]> {
  const problems: string[] = []
  const { clock } = node.ports
  const beganMs = clock.wallMs()
  const check = (how: string, key: string, found: Buffer | undefined) => {
    const right = allowed.get(key)
    // A cell may expire during these reads.
    const isSame = (cell: Buffer | undefined) =>
      sameForReaders(cell, found, beganMs) || sameForReaders(cell, found, clock.wallMs())
    if (right === undefined) problems.push(`${how}: ${key} was never written`)
    else if (!right.some(isSame)) {
      const names = right.map(describe).join(' or ')
      problems.push(`${how}: ${key} is ${describe(found)} instead of ${names}`)
    }
  }
  const checkError = (how: string, error: unknown) => {
    const { code, stack } = error as CassioError
    if (!mayFail || !LEGAL_CODES.includes(code)) problems.push(`${how}: ${stack}`)
  }
  for (const key of allowed.keys()) {
    try {
      check('readSync', key, client.read(key))
    } catch (error) {
      checkError('readSync', error)
    }
  }
  const answers = [...allowed.keys()].map((key) =>
    client.readLater(key).then(
      (cell) => check('read', key, cell),
      (error) => checkError('read', error),
    ),
  )
  await Promise.all(answers)
  try {
    const scanned = new Map((await client.all()).map((cell) => [keyOf(cell), cell]))
    for (const key of allowed.keys()) check('scan', key, scanned.get(key))
  } catch (error) {
    checkError('scan', error)
  }
  return problems
}

/** A reader cannot distinguish a tombstone, an expired cell and a missing cell. */
function sameForReaders(a: Buffer | undefined, b: Buffer | undefined, nowMs: number): boolean {
  const [liveA, liveB] = [a, b].map((cell) => {
    const dead = cell === undefined || isTombstone(cell, 0) || isExpired(cell, 0, nowMs)
    return dead ? undefined : cell
  })
  return liveA === undefined || liveB === undefined ? liveA === liveB : liveA.equals(liveB)
}

function newestOf(attempts: readonly Attempt[]): Buffer | undefined {
  return attempts
    .map(({ cell }) => cell)
    .reduce<Buffer | undefined>(
      (a, b) => (a === undefined || compareStamps(b, STAMP_AT, a, STAMP_AT) > 0 ? b : a),
      undefined,
    )
}

function hashOf(cell: Buffer): number {
  return keyHash(cell, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
}

function keyOf(cell: Buffer): string {
  return cellKey(cell, 0).toString('latin1')
}

function describe(cell: Buffer | undefined): string {
  if (cell === undefined) return 'nothing'
  const valueAt = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
  const value = cell.toString('latin1', valueAt, Math.min(valueAt + 8, cellSize(cell, 0)))
  return `${isTombstone(cell, 0) ? 'a tombstone' : `'${value}…'`} of ${cell.readUIntBE(STAMP_AT, 6)}`
}
