import type { KeyedRandom, SimProcess, Simulation } from '@cassiopeia/env'
import { cellKey, keyHash, reconcile } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { NEVER_PROVEN } from '../../src'
import { decodeManifest } from '../../src/manifest/format'
import { readRecord } from '../../src/record-file'
import { TINY } from '../crash-workload'
import {
  describeCells,
  makeCell,
  openClient,
  PARTITIONS,
  partitionOf,
  recordingDisk,
  simulate,
  type TestClient,
  type TestOptions,
} from '../support'

const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition)
const LARGE = { memtableBytes: 16 * 1_024, tableBytes: 16 * 1_024, blockBytes: 1_024 }

/** The partition depends mostly on the first characters of the key. */
function keyOf(i: number): string {
  return `${i}-key-${i}`
}

function partitionOfKey(key: string): number {
  const bytes = Buffer.from(key)
  return partitionOf(keyHash(bytes, 0, bytes.length))
}

/** Writes keys of all partitions, with values of `bytes` bytes. */
async function fill(client: TestClient, ms: number, { keys = 400, bytes = 100 } = {}) {
  const written: Buffer[] = []
  for (let i = 0; i < keys; i += 1) {
    const value = Buffer.alloc(bytes, `${ms}.${i} `)
    written.push(makeCell({ key: keyOf(i), ms, value }))
  }
  for (let i = 0; i < keys; i += 50) {
    await Promise.all(written.slice(i, i + 50).map((cell) => client.write(cell)))
  }
  return written
}

async function storedDrops({ ports }: SimProcess): Promise<number> {
  return decodeManifest((await readRecord(ports.disk, '/data/MANIFEST'))!).drops.partitions.length
}

function outside(partitions: readonly number[], cells: readonly Buffer[]): Buffer[] {
  return cells.filter((cell) => !partitions.includes(partitionOfKey(cellKey(cell, 0).toString())))
}

function sorted(cells: readonly Buffer[]): string[] {
  return describeCells(cells).sort()
}

describe('drop', () => {
  test('drop: cells older than the dropped cells and tombstones can be written again', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const options = { proof: NEVER_PROVEN }
      const client = await openClient(node.ports, options)
      const key = keyOf(1)
      const partition = partitionOfKey(key)
      const old = makeCell({ key, ms: 1, value: 'old' })
      await client.write(makeCell({ key, ms: 9, tombstone: true }))
      await client.store.compact()
      await client.store.drop([partition])
      expect(client.read(key)).toBeUndefined()
      expect(await client.write(old)).toBeUndefined()
      for (const change of ['flush', 'compact'] as const) {
        await client.store[change]()
        expect(client.read(key)).toEqual(old)
        expect(await client.scan(partition)).toEqual([old])
      }
      await client.store.close()
      const again = await openClient(node.ports, options)
      expect(again.read(key)).toEqual(old)
      await again.store.close()
    })
  })

  test('drop: an empty partition: no file is written, whatever other partitions hold', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const calls: string[] = []
      const ports = { ...node.ports, disk: recordingDisk(node.ports.disk, calls) }
      const client = await openClient(ports, LARGE)
      const cells = await fill(client, 1)
      await client.store.drop(ALL.slice(1))
      expect(await storedDrops(node)).toBeGreaterThan(0)
      await client.store.compact()
      expect(await storedDrops(node)).toBe(0)
      await client.write(outside(ALL.slice(1), cells)[0]!)
      calls.length = 0
      await client.store.drop(ALL.slice(1))
      await client.store.drop([])
      expect(calls).toEqual([])
      expect(sorted(await client.all())).toEqual(sorted(outside(ALL.slice(1), cells)))
      await client.store.close()
    })
  })

  test('drop: no table is written for it, and merges give the space back by themselves', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { ...LARGE, compressBottomRun: false })
      const cells = await fill(client, 1, { keys: 2_000 })
      await client.store.compact()
      const before = client.store.stats()
      expect(before.tables).toBeGreaterThan(8)
      const dropped = ALL.filter((partition) => partition % 2 === 0)
      await client.store.drop(dropped)
      expect(client.store.stats()).toMatchObject({ bytesFlushed: before.bytesFlushed })
      expect(client.store.stats().tableBytes).toBe(before.tableBytes)
      await sim.sleep(5_000)
      expect(client.store.stats().tableBytes).toBeLessThan(before.tableBytes * 0.6)
      expect(sorted(await client.all())).toEqual(sorted(outside(dropped, cells)))
      await client.store.drop(ALL)
      await sim.sleep(5_000)
      expect(client.store.stats()).toMatchObject({ tables: 0, tableBytes: 0, cells: 0 })
      await client.store.close()
    })
  })

  test('drop: a thousand partitions at once: one manifest, a few kilobytes larger', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const partitions = 4_096
      const calls: string[] = []
      const ports = { ...node.ports, disk: recordingDisk(node.ports.disk, calls) }
      const options: TestOptions = {
        partitions,
        partitionOf: (hash) => Math.floor(hash / 2 ** 32) % partitions,
      }
      const client = await openClient(ports, options)
      // The test client knows fewer partitions, but the store accepts every partition number it is
      // given.
      for (let partition = 0; partition < partitions; partition += 2) {
        const cell = makeCell({ key: `key-${partition}`, ms: 1 })
        const sink = { onWritten: () => {}, onWriteFailed: () => {} }
        client.store.write(cell, 0, partition, 2 ** 32 * partition, sink, 0)
      }
      await client.store.flush()
      const bytes = node.disk.peek('/data/MANIFEST').length
      calls.length = 0
      const dropped = Array.from({ length: 1_024 }, (_, i) => i * 3)
      await client.store.drop(dropped)
      expect(calls.filter((call) => call.startsWith('append'))).toHaveLength(1)
      expect(node.disk.peek('/data/MANIFEST').length).toBeLessThan(bytes + 16 * 1_024)
      const left: number[] = []
      await client.store.scan(0, partitions - 1, undefined, (_cell, _at, partition) => {
        left.push(partition)
        return true
      })
      const isLeft = (partition: number) =>
        partition % 2 === 0 && (partition % 3 !== 0 || partition >= 3_072)
      expect(left).toEqual(Array.from({ length: partitions }, (_, i) => i).filter(isLeft))
      await client.store.close()
    })
  })

  test('drop: partitions that the store does not have, and a closed store: refused', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const { store } = await openClient(node.ports)
      for (const wrong of [-1, PARTITIONS, 0.5, Number.NaN]) {
        await expect(store.drop([0, wrong])).rejects.toThrow(RangeError)
      }
      await store.close()
      await expect(store.drop([0])).rejects.toMatchObject({ code: 'CASSIO_CLOSED' })
    })
  })

  testSeeds(
    'drop: crashes amid drops, writes, flushes and compactions: each partition is whole or gone, once dropped gone',
    byTier(2, 25),
    async (seed) => {
      const { sim, node } = simulate(seed)
      const run = new DropRun(sim, node)
      for (let round = 0; round < 6; round += 1) await run.round()
      expect(run.drops).toBeGreaterThan(0)
    },
  )
})

interface Attempt {
  readonly cell: Buffer
  acknowledged: boolean
}

/** The cells that were written to a partition since its last completed drop. */
class PartitionRecord {
  attempts: Attempt[] = []
  isDropping = false
}

/**
 * Drops partitions while others are written, and crashes. Stamps are not in order, as when a
 * partition is copied from other replicas. Nothing is written to a partition during its drop.
 */
class DropRun {
  drops = 0
  private readonly random: KeyedRandom
  private readonly records = ALL.map(() => new PartitionRecord())
  private made = 0

  constructor(
    private readonly sim: Simulation,
    private readonly node: SimProcess,
  ) {
    this.random = sim.random('drops')
  }

  async round(): Promise<void> {
    const { sim, node, random } = this
    const options = {
      ...TINY,
      proof: NEVER_PROVEN,
      rewriteLivePercentMax: random.chance(0.5) ? 0 : 80,
    }
    const client = await sim.run(openClient(node.ports, options))
    await sim.run(this.check(client))
    for (let turn = 20 + random.below(60); turn > 0; turn -= 1) {
      this.act(client)
      await sim.advance(random.chance(0.1) ? random.between(0, 50) : random.between(0, 2))
    }
    if (random.chance(0.5)) node.kill()
    else node.powerCut()
    node.restart()
  }

  private act(client: TestClient): void {
    const { random } = this
    const draw = random.below(100)
    if (draw < 70) for (let i = random.below(8); i >= 0; i -= 1) this.write(client)
    else if (draw < 90) this.drop(client)
    else if (draw < 95) void client.store.flush()
    else void client.store.compact()
  }

  private write(client: TestClient): void {
    const { random } = this
    const key = keyOf(random.below(60))
    const record = this.records[partitionOfKey(key)]!
    if (record.isDropping) return
    this.made += 1
    const fields = { key, ms: 1_000 + random.below(1_000), counter: this.made }
    const cell = makeCell(
      random.chance(0.3)
        ? { ...fields, tombstone: true }
        : { ...fields, value: random.bytes(random.below(300)) },
    )
    const attempt = { cell, acknowledged: false }
    record.attempts.push(attempt)
    void client.write(cell).then(() => {
      attempt.acknowledged = true
    })
  }

  private drop(client: TestClient): void {
    const { random } = this
    const partitions = ALL.filter(
      (partition) => !this.records[partition]!.isDropping && random.chance(0.2),
    )
    const records = partitions.map((partition) => this.records[partition]!)
    for (const record of records) record.isDropping = true
    void client.store.drop(partitions).then(() => {
      this.drops += 1
      for (const record of records) {
        record.attempts = []
        record.isDropping = false
      }
    })
  }

  /** Checks the cells that survived the crash, and starts the next round from them. */
  private async check(client: TestClient): Promise<void> {
    for (const [partition, record] of this.records.entries()) {
      const cells = await client.scan(partition)
      if (!record.isDropping || cells.length > 0) expectSurvivors(cells, record.attempts)
      for (const cell of cells) expect(client.read(cellKey(cell, 0))).toEqual(cell)
      record.isDropping = false
      record.attempts = cells.map((cell) => ({ cell, acknowledged: true }))
    }
  }
}

/** Checks that each key has its newest acknowledged cell, or a newer one that was written. */
function expectSurvivors(cells: readonly Buffer[], attempts: readonly Attempt[]): void {
  const found = new Map(cells.map((cell) => [cellKey(cell, 0).toString(), cell]))
  const given = new Set(attempts.map(({ cell }) => cellKey(cell, 0).toString()))
  expect([...found.keys()].filter((key) => !given.has(key))).toEqual([])
  for (const key of given) {
    const ofKey = attempts.filter(({ cell }) => cellKey(cell, 0).toString() === key)
    const sure = ofKey.filter(({ acknowledged }) => acknowledged).map(({ cell }) => cell)
    const newest = sure.reduce<Buffer | undefined>(
      (a, b) => (a === undefined || reconcile(b, 0, a, 0) > 0 ? b : a),
      undefined,
    )
    const right = ofKey
      .map(({ cell }) => cell)
      .filter((cell) => newest === undefined || reconcile(cell, 0, newest, 0) >= 0)
    const cell = found.get(key)
    if (cell !== undefined || newest !== undefined) expect(right).toContainEqual(cell)
  }
}
