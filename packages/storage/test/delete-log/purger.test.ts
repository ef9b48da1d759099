import { isTombstone, keyHash, stampMs } from '@cassiopeia/protocol'
import { NEVER_PROVEN, type PurgeTimes, type TombstoneProof } from '../../src'
import { withDelayedMerges } from '../engine/compact/delayed-merges'
import { makeCell, openClient, simulate, type TestClient } from '../support'

const TTL_MS = 10_000
const OLD = makeCell({ key: 'key', ms: 100, value: 'old' })

interface Scene {
  readonly client: TestClient
  /** Flushes a version of the key that expires, and is newer than `OLD`. */
  flushExpiring(): Promise<void>
  /** Waits until that has expired, and merges have ended. Nothing is written meanwhile. */
  expire(): Promise<void>
  /** Runs before each merge. */
  beforeMerge: () => Promise<void> | undefined
}

function withScene(proof: TombstoneProof | undefined, body: (scene: Scene) => Promise<void>) {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const ports = withDelayedMerges(node.ports, () => scene.beforeMerge())
    const client = await openClient(ports, { proof })
    const scene: Scene = {
      client,
      async flushExpiring() {
        const expiryMs = Math.floor(node.ports.clock.wallMs()) + TTL_MS
        await client.write(makeCell({ key: 'key', ms: 200, value: 'new', expiryMs }))
        await client.store.flush()
      },
      expire: () => sim.sleep(TTL_MS + 2_000),
      beforeMerge: () => undefined,
    }
    await body(scene)
    await client.store.close()
  })
}

function expectTombstone(client: TestClient): void {
  const cell = client.read('key')
  expect(cell && [isTombstone(cell, 0), stampMs(cell, 8)]).toEqual([true, 200])
}

describe('expired values', () => {
  test('expired values: proven: purged by one merge that writes nothing, after beforePurge', () => {
    const hash = keyHash(Buffer.from('key'), 0, 3)
    const noted: unknown[] = []
    let isThere = () => false
    const beforePurge = async (times: PurgeTimes) => void noted.push(times.of(hash), isThere())
    return withScene({ proofs: () => 'all', beforePurge }, async (scene) => {
      const { client } = scene
      isThere = () => client.read('key') !== undefined
      await scene.flushExpiring()
      await scene.expire()
      expect(noted).toEqual([200, true])
      const done = { compactions: 1, bytesCompacted: 0, tombstonesPurged: 1 }
      expect(client.store.stats()).toMatchObject({ cells: 0, tables: 0, ...done })
    })
  })

  test('expired values: not proven: a tombstone stays', () =>
    withScene(NEVER_PROVEN, async (scene) => {
      await scene.flushExpiring()
      await scene.expire()
      expectTombstone(scene.client)
    }))

  test('expired values: an older version is in a table outside the merge: it stays hidden', () =>
    withScene(undefined, async (scene) => {
      const { client } = scene
      // With these, one tombstone causes no merge of all data.
      const others = Array.from({ length: 50 }, (_, i) => makeCell({ key: `other-${i}`, ms: 1 }))
      await Promise.all([OLD, ...others].map((cell) => client.write(cell)))
      await client.store.flush()
      await scene.flushExpiring()
      await scene.expire()
      expectTombstone(client)
    }))

  test('expired values: memory has older cells: a tombstone stays', () =>
    withScene(undefined, async (scene) => {
      await scene.flushExpiring()
      await scene.client.write(OLD)
      await scene.client.write(makeCell({ key: 'other', ms: 100 }))
      await scene.expire()
      expectTombstone(scene.client)
    }))

  test.each(['memory', 'a table'])(
    'expired values: older cells arrive in %s during the merge: it is repeated with a tombstone',
    (place) =>
      withScene(undefined, async (scene) => {
        const { client } = scene
        let merges = 0
        await scene.flushExpiring()
        scene.beforeMerge = async () => {
          merges += 1
          if (merges > 1) return
          await client.write(OLD)
          await client.write(makeCell({ key: 'other', ms: 100 }))
          if (place === 'a table') await client.store.flush()
        }
        await scene.expire()
        expect(merges).toBeGreaterThan(1)
        const cell = client.read('key')
        expect(cell === undefined || isTombstone(cell, 0)).toBe(true)
      }),
  )

  test('expired values: beforePurge rejects: merges still free them, and leave tombstones', () => {
    const beforePurge = () => Promise.reject(new Error('no space for the record'))
    return withScene({ proofs: () => 'all', beforePurge }, async (scene) => {
      await scene.flushExpiring()
      await scene.expire()
      expectTombstone(scene.client)
      expect(scene.client.store.stats().tables).toBe(0)
    })
  })
})
