import { keyHash, STAMP_BYTES, STAMP_COUNTER_MAX, writeStamp } from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import type { CellStore, TombstoneProof } from '../../src'
import {
  makeCell,
  openClient,
  PARTITIONS,
  partitionOf,
  simulate,
  type TestClient,
  type TestOptions,
} from '../support'

const TOMBSTONES = 300
const PILE = 80

class MovingProof implements TombstoneProof {
  provenMs = 0

  proofs(): Uint8Array {
    const bytes = Buffer.alloc(PARTITIONS * STAMP_BYTES)
    for (let at = 0; at < bytes.length && this.provenMs > 0; at += STAMP_BYTES) {
      writeStamp(bytes, at, this.provenMs, STAMP_COUNTER_MAX, Buffer.alloc(8, 0xff))
    }
    return bytes
  }
}

/**
 * Deletes half of the keys and applies the deletes by a full merge. Only the proofs are missing
 * before the tombstones can be removed.
 */
async function fill(client: TestClient): Promise<void> {
  const keys = Array.from({ length: 2 * TOMBSTONES }, (_, i) => `key-${i}`)
  await Promise.all(keys.map((key) => client.write(makeCell({ key, ms: 1, value: 'value' }))))
  await client.store.flush()
  const deletes = keys.slice(0, TOMBSTONES)
  await Promise.all(
    deletes.map((key, i) => client.write(makeCell({ key, ms: 2 + i, tombstone: true }))),
  )
  await client.store.compact()
  expect(client.store.stats()).toMatchObject({ tombstones: TOMBSTONES, cells: 2 * TOMBSTONES })
}

interface Pile {
  readonly client: TestClient
  readonly store: CellStore
  readonly proof: MovingProof
  /** Reads past the tombstones this often, and then waits for a second. */
  readonly pass: (reads: number) => Promise<void>
}

/** Runs `body` on 2,000 merged keys. `PILE` proven tombstones of one partition are in memory. */
async function withPile(options: TestOptions, body: (pile: Pile) => Promise<void>): Promise<void> {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const proof = new MovingProof()
    const client = await openClient(node.ports, { ...options, proof })
    const { store } = client
    const keys = Array.from({ length: 2_000 }, (_, i) => `key-${i}`)
    await Promise.all(keys.map((key) => client.write(makeCell({ key, ms: 1, value: 'value' }))))
    await store.compact()
    const partitionOfKey = (key: string) => partitionOf(keyHash(Buffer.from(key), 0, key.length))
    const partition = partitionOfKey('key-1000')
    const deleted = keys.filter((key) => partitionOfKey(key) === partition).slice(0, PILE)
    await Promise.all(deleted.map((key) => client.write(makeCell({ key, ms: 2, tombstone: true }))))
    proof.provenMs = 3
    const pass = async (reads: number) => {
      const range = { partition, cellsMax: 1_000, bytesMax: 100_000 }
      for (let i = 0; i < reads; i += 1) {
        await new Promise((onRange, onRangeFailed) =>
          store.readRange(range, { onRange, onRangeFailed }, 0),
        )
      }
      await sim.sleep(1_000)
    }
    await body({ client, store, proof, pass })
    await store.close()
  })
}

describe('advancing proofs', () => {
  test('proofs advance: tombstones are purged, and nothing else wakes the compactor', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const proof = new MovingProof()
      const client = await openClient(node.ports, { proof })
      await fill(client)
      proof.provenMs = TOMBSTONES / 2
      await sim.sleep(10_000)
      expect(client.store.stats().tombstonesPurged).toBe(0)
      client.store.proofsMoved()
      await sim.sleep(1_000)
      expect(client.store.stats().tombstonesPurged).toBe(TOMBSTONES / 2 - 1)
      proof.provenMs = TOMBSTONES + 1
      client.store.proofsMoved()
      await sim.sleep(1_000)
      expect(client.store.stats()).toMatchObject({ tombstones: 0, deleteTables: 0 })
      await client.store.close()
    })
  })

  test('few tombstones in much data: are purged once reads have passed them often', async () => {
    await withPile({}, async ({ store, pass }) => {
      await store.flush()
      await pass(200)
      expect(store.stats().tombstones).toBe(PILE)
      await pass(300)
      expect(store.stats().tombstones).toBe(0)
    })
  })

  deepTest('reads pass tombstones in memory, or without a proof: no merge is wasted', async () => {
    await withPile({}, async ({ store, proof, pass }) => {
      proof.provenMs = 1
      const { compactions } = store.stats()
      await pass(500)
      await store.flush()
      await pass(500)
      expect(store.stats().compactions).toBe(compactions)
      proof.provenMs = 3
      store.proofsMoved()
      await pass(500)
      expect(store.stats().tombstones).toBe(0)
    })
  })

  deepTest(
    'reads and deletes go on during the merge: the purge comes before the next',
    async () => {
      const slowMerges = { compactionBytesPerSecondMax: 50_000, compressBottomRun: false }
      await withPile(slowMerges, async ({ store, client, pass }) => {
        await store.flush()
        for (let i = 0; i < 6; i += 1) {
          await pass(400)
          await client.write(makeCell({ key: `other-${i}`, ms: 4, tombstone: true }))
          await store.flush()
        }
        expect(store.stats().tombstonesPurged).toBe(PILE)
      })
    },
  )

  test('proofs moved: while all of them are zero: no table is read in vain', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { proof: new MovingProof() })
      await fill(client)
      const { compactions } = client.store.stats()
      const calls = node.disk.ioCalls
      client.store.proofsMoved()
      await sim.sleep(1_000)
      expect(client.store.stats()).toMatchObject({ compactions, tombstones: TOMBSTONES })
      expect(node.disk.ioCalls).toBe(calls)
      await client.store.close()
    })
  })

  deepTest('proofs moved: while a purge job is in progress: it is done again', async () => {
    for (let waitMs = 0.01; waitMs < 3; waitMs += 0.1) {
      const { sim, node } = simulate(1)
      await sim.run(async () => {
        const proof = new MovingProof()
        const client = await openClient(node.ports, { proof })
        await fill(client)
        proof.provenMs = TOMBSTONES / 2
        client.store.proofsMoved()
        await sim.sleep(waitMs)
        proof.provenMs = TOMBSTONES + 1
        client.store.proofsMoved()
        await sim.sleep(1_000)
        expect([waitMs, client.store.stats().tombstones]).toEqual([waitMs, 0])
        await client.store.close()
      })
    }
  })
})
