import { KeyedRandom, type SimProcess, type Simulation, sleep } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  compareStamps,
  isExpired,
  isTombstone,
  keyHash,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  stampMs,
  writeStamp,
} from '@cassiopeia/protocol'
import { HAS_USUAL_SEEDS, testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { PurgeTimes, type TombstoneProof } from '../../src'
import { withDelayedMerges } from '../engine/compact/delayed-merges'
import { randomOptions } from '../lockstep-support'
import {
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  partitionOf,
  simulate,
  type TestClient,
} from '../support'

const LAST_TAG = Buffer.alloc(8, 0xff)
const SEEDS = byTier(5, 25)
const done = { purged: 0, sideMerges: 0 }

/**
 * Plays the node around one store. Cells arrive out of order, but never below their partition's
 * proof. Merges begin late, and the power fails at any moment.
 */
class Replica implements TombstoneProof {
  private readonly sim: Simulation
  private readonly node: SimProcess
  private readonly random: KeyedRandom
  private readonly model = new Model()
  private readonly provenMs = new Array<number>(PARTITIONS).fill(0)
  private readonly purged = new PurgeTimes()
  private readonly keys: number
  private lastMs = 1_000
  private made = 0

  constructor(seed: number) {
    const { sim, node } = simulate(seed)
    this.sim = sim
    this.node = node
    this.random = new KeyedRandom(seed, 'replica')
    this.keys = 10 + this.random.below(150)
  }

  proofs(): Uint8Array {
    const bytes = Buffer.alloc(PARTITIONS * STAMP_BYTES)
    for (const [partition, ms] of this.provenMs.entries()) {
      if (ms > 0) writeStamp(bytes, partition * STAMP_BYTES, ms, STAMP_COUNTER_MAX, LAST_TAG)
    }
    return bytes
  }

  async beforePurge(times: PurgeTimes): Promise<void> {
    await sleep(this.node.ports.timers, this.random.below(20))
    this.purged.add(times)
  }

  async run(): Promise<void> {
    const { sim, node, random } = this
    for (let life = 0; life < 3; life += 1) {
      const client = await sim.run(this.open())
      for (let round = 0; round < 20; round += 1) {
        this.check(client)
        await sim.run(this.write(client))
        if (random.chance(0.4)) this.prove()
        if (random.chance(0.1)) client.store.proofsMoved()
        if (random.chance(0.05)) void client.store.compact()
        await sim.advance(random.chance(0.3) ? random.below(2_000) : random.between(0, 20))
      }
      this.check(client)
      done.purged += client.store.stats().tombstonesPurged
      node.powerCut()
      node.restart()
    }
    this.check(await sim.run(this.open()))
  }

  private open(): Promise<TestClient> {
    const { random, node } = this
    let waiting = 0
    const ports = withDelayedMerges(node.ports, async () => {
      if (waiting > 0) done.sideMerges += 1
      waiting += 1
      await sleep(node.ports.timers, random.below(random.chance(0.3) ? 10_000 : 20))
      waiting -= 1
    })
    return openClient(ports, { ...randomOptions(random, 'rising'), sync: 'group', proof: this })
  }

  private async write(client: TestClient): Promise<void> {
    const cells = Array.from({ length: this.random.below(25) }, () => this.cell())
    await Promise.all(cells.map((cell) => client.write(cell)))
    for (const cell of cells) this.model.write(cell)
    if (this.random.chance(0.7)) await client.store.flush()
  }

  private cell(): Buffer {
    const { random } = this
    this.lastMs += 1
    this.made += 1
    const key = `key-${random.below(this.keys)}`
    const unprovenMs = this.lastMs - this.provenMs[partitionOf(hashOf(key))]!
    const ms = this.lastMs - (random.chance(0.2) ? random.below(unprovenMs) : 0)
    const fields = { key, ms, counter: this.made, value: Buffer.alloc(random.below(200), ms) }
    if (random.chance(0.03)) return makeCell({ ...fields, tombstone: true })
    if (random.chance(0.3)) return makeCell(fields)
    return makeCell({ ...fields, expiryMs: Math.floor(this.wallMs) + 1 + random.below(2_000) })
  }

  private prove(): void {
    for (let partition = 0; partition < PARTITIONS; partition += 1) {
      if (this.random.chance(0.7)) this.provenMs[partition] = this.lastMs
    }
  }

  private get wallMs(): number {
    return this.node.ports.clock.wallMs()
  }

  /** Each key has its newest cell, unless that is dead, proven and noted as purged. */
  private check(client: TestClient): void {
    for (const [key, newest] of this.model.cells) {
      const found = client.read(key)
      if (found?.equals(newest)) continue
      const isDead = isTombstone(newest, 0) || isExpired(newest, 0, this.wallMs)
      if (!isDead) throw new Error(`${key} has lost its value`)
      if (found && !isTombstone(found, 0)) throw new Error(`an older value of ${key} is back`)
      if (found && compareStamps(found, CELL_STAMP_AT, newest, CELL_STAMP_AT) === 0) continue
      const [ms, hash] = [stampMs(newest, CELL_STAMP_AT), hashOf(key)]
      if (ms > this.provenMs[partitionOf(hash)]!) throw new Error(`${key} is purged, not proven`)
      if (ms > this.purged.of(hash)) throw new Error(`${key} is purged without beforePurge`)
    }
  }
}

function hashOf(key: string): number {
  return keyHash(Buffer.from(key), 0, key.length)
}

describe('expired values', () => {
  testSeeds(
    'expired values: late cells, late merges and power cuts: none comes back',
    SEEDS,
    (seed) => new Replica(seed).run(),
  )

  test('expired values: the random runs have purged, and merged on two threads', () => {
    if (!HAS_USUAL_SEEDS) return
    expect(done.purged).toBeGreaterThan(40 * SEEDS)
    expect(done.sideMerges).toBeGreaterThan(SEEDS / 5)
  })
})
