import type { CassioClient } from '@cassiopeia/client'
import {
  keyHash,
  makeSerialCell,
  NEVER,
  NO_STAMP,
  STAMP_BYTES,
  ValueKind,
  WriteMode,
} from '@cassiopeia/protocol'
import { insideOf } from '../../../../test/inside'
import { connectClient, failure, keyHeldBy, withCluster } from './support'

/** Clients whose first node is another one each. */
function connectThree(cluster: Parameters<typeof connectClient>[0]): Promise<CassioClient[]> {
  return Promise.all(['a', 'b', 'c'].map((name) => connectClient(cluster, { name })))
}

describe('atomic operations', () => {
  it('set and del with a condition: applied if it holds; else the answer has the current value', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const first = await cluster.run(client.set('k', { n: 1 }, { ifAbsent: true }))
      expect(first).toMatchObject({ applied: true })
      const second = await cluster.run(client.set('k', 2, { ifAbsent: true }))
      expect(second).toMatchObject({
        applied: false,
        current: { value: { n: 1 }, stamp: first.stamp },
      })
      expect(await cluster.run(client.get('k'))).toEqual({ n: 1 })
      expect(await cluster.run(client.set('other', 1, { ifPresent: true }))).toMatchObject({
        applied: false,
      })
      expect(await cluster.run(client.get('other', { consistency: 'SERIAL' }))).toBeUndefined()

      const entry = (await cluster.run(client.getEntry('k')))!
      expect(entry.stamp).toBe(first.stamp)
      const third = await cluster.run(client.set('k', 3, { ifStamp: entry.stamp, ttlMs: 60_000 }))
      expect(third.applied).toBe(true)
      const late = await cluster.run(client.del('k', { ifStamp: entry.stamp }))
      expect(late).toMatchObject({ applied: false, current: { value: 3, stamp: third.stamp } })
      expect(await cluster.run(client.ttl('k'))).toBeGreaterThan(50_000)
      expect(await cluster.run(client.del('k', { ifStamp: third.stamp }))).toMatchObject({
        applied: true,
      })
      expect(await cluster.run(client.get('k', { consistency: 'SERIAL' }))).toBeUndefined()
      await cluster.run(client.disconnect())
    })
  })

  it("a condition on a plain write's result: matches the stamp of its receipt", async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await connectClient(cluster)
      const plain = await cluster.run(client.set('k', 'plain'))
      const changed = await cluster.run(client.set('k', 'changed', { ifStamp: plain.stamp }))
      expect(changed.applied).toBe(true)
      await cluster.run(client.set('k', 'plain again'))
      const late = await cluster.run(client.set('k', 'late', { ifStamp: changed.stamp }))
      expect(late).toMatchObject({ applied: false, current: { value: 'plain again' } })
      await cluster.run(client.del('k'))
      expect(await cluster.run(client.set('k', 'new', { ifAbsent: true }))).toMatchObject({
        applied: true,
      })
      await cluster.run(client.disconnect())
    })
  })

  it('increment: by several clients through all nodes, while one is killed: each counts once', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const clients = await connectThree(cluster)
      const sums: number[] = []
      const work = clients.map(async (client) => {
        for (let i = 0; i < 40; i += 1) sums.push(await client.increment('n'))
      })
      const crash = (async () => {
        await cluster.simulation.sleep(20)
        cluster.kill(1)
        await cluster.simulation.sleep(2_000)
        await cluster.restart(1)
      })()
      await cluster.run(Promise.all([...work, crash]))
      expect(sums.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 120 }, (_, i) => i + 1))
      expect(await cluster.run(clients[0]!.get('n'))).toBe(120)
      expect(await cluster.run(clients[1]!.increment('n', -20))).toBe(100)
      await cluster.run(clients[0]!.set('text', 'a'))
      expect(await cluster.run(failure(clients[0]!.increment('text')))).toMatchObject({
        code: 'CASSIO_INVALID',
      })
    })
  })

  it('update: several clients append to a list concurrently: no element is lost', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const clients = await connectThree(cluster)
      await cluster.run(
        Promise.all(
          clients.flatMap((client, c) =>
            Array.from({ length: 8 }, (_, i) =>
              client.update<string[]>('list', (list = []) => [...list, `${c}-${i}`]),
            ),
          ),
        ),
      )
      const list = (await cluster.run(clients[0]!.get<string[]>('list')))!
      expect(new Set(list).size).toBe(24)
      expect(list).toHaveLength(24)
    })
  })

  it('outcome: says whether an operation whose answer was lost has taken effect', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const client = await connectClient(cluster)
      const key = keyHeldBy(client, cluster.contactPoints[0]!)
      await cluster.run(client.increment(key))
      cluster.kill(0)
      cluster.kill(1)
      const error = await cluster.run(failure(client.increment(key, 1, { timeoutMs: 3_000 })))
      await cluster.run(Promise.all([cluster.restart(0), cluster.restart(1)]))
      await cluster.advance(3_000)
      if (error.applied === 'unknown') {
        const { state, number } = await cluster.run(client.outcome(error.operation!))
        const value = await cluster.run(client.get(key, { consistency: 'SERIAL' }))
        expect([state, number, value]).toEqual(
          state === 'done' ? ['done', 2, 2] : ['none', undefined, 1],
        )
      }
      expect(() => client.outcome('nonsense')).rejects.toThrow(RangeError)
    })
  })

  it('values of atomic operations: appear in scans, expire, and survive a restart', async () => {
    await withCluster({ nodes: 3, seed: 6 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('a', 'A', { ifAbsent: true }))
      await cluster.run(client.set('b', 'B', { ifAbsent: true, ttlMs: 1_000 }))
      const scan = async () => {
        const found: unknown[] = []
        for await (const { key, value } of client.scan({ order: 'key' })) found.push([key, value])
        return found
      }
      expect(await cluster.run(scan())).toEqual([
        ['a', 'A'],
        ['b', 'B'],
      ])
      await cluster.advance(1_500)
      expect(await cluster.run(client.set('b', 'again', { ifAbsent: true }))).toMatchObject({
        applied: true,
      })
      for (const node of [0, 1, 2]) cluster.kill(node)
      await cluster.run(Promise.all([0, 1, 2].map((node) => cluster.restart(node))))
      expect(await cluster.run(scan())).toEqual([
        ['a', 'A'],
        ['b', 'again'],
      ])
    })
  })

  it('a paused node: its operation is applied once, even if the key has changed often since', async () => {
    for (const paused of [0, 1, 2]) {
      await withCluster({ nodes: 3, seed: 20 + paused }, async (cluster) => {
        const [client, other] = await connectThree(cluster)
        await cluster.run(client!.increment('n'))
        cluster.pause(paused)
        expect(await cluster.run(client!.increment('n', 1000))).toBe(1001)
        for (let i = 0; i < 70; i += 1) await cluster.run(other!.increment('n'))
        cluster.resume(paused)
        await cluster.advance(3_000)
        expect([paused, await cluster.run(client!.get('n'))]).toEqual([paused, 1071])
        await cluster.run(Promise.all([client!.disconnect(), other!.disconnect()]))
      })
    }
  })

  it('plain calls and SERIAL reads of a key under all kinds of writes: no read fails, and hardly a write', async () => {
    await withCluster({ nodes: 3, seed: 23 }, async (cluster) => {
      const clients = await connectThree(cluster)
      const repeat = async (call: () => Promise<unknown>) => {
        for (let i = 0; i < 60; i += 1) await call()
      }
      const failures: unknown[] = []
      const calls = clients.flatMap((client) => [
        repeat(() => client.get('k')),
        repeat(() => client.get('k', { consistency: 'SERIAL' })),
        repeat(() => client.set('k', 1).catch(({ message }) => failures.push(message))),
        repeat(() => client.set('k', 2, { ifPresent: true }).catch(() => {})),
      ])
      await cluster.run(Promise.all(calls))
      // About one in a thousand must not run again: see `retries.ts`.
      expect(failures.length).toBeLessThanOrEqual(1)
      for (const message of failures) expect(message).toMatch(/no longer known/)
      await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
    })
  })

  it('a plain read sees a value that one replica accepted, during another round: it is committed', async () => {
    await withCluster({ nodes: 3, seed: 24 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old', { ifAbsent: true }))
      const key = Buffer.from('k')
      const hash = keyHash(key, 0, key.length)
      const { partition } = client.where('k')
      const [first, ...others] = [0, 1, 2].map((index) => {
        return insideOf(cluster.node(index))
      })
      const newStamp = () => {
        const stamp = Buffer.alloc(STAMP_BYTES)
        first!.stamper.stamp(stamp, 0)
        return stamp
      }
      const sink = { onWritten() {}, onWriteFailed() {} }
      const record = { changed: NO_STAMP, since: NEVER, fence: NEVER, done: [] }
      const value = { value: Buffer.from('new'), kind: ValueKind.text, expiryMs: 0 }
      const cell = makeSerialCell({ key, ...value, stamp: newStamp(), record })
      first!.local.write(WriteMode.write, cell, 0, partition, hash, sink, 0)
      await cluster.advance(10)
      for (const { local } of others) {
        local.promises.add({ partition, hash, key, ballot: newStamp(), madeMs: 0 })
      }
      const found = await cluster.run(client.get('k', { consistency: 'ALL' }))
      for (let i = 0; i < 10; i += 1) expect(await cluster.run(client.get('k'))).toBe(found)
      await cluster.run(client.disconnect())
    })
  })
})
