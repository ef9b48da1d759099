import { keyspaceIdOfKey, keyspaceNumber } from '@cassiopeia/protocol'
import { byTier, deepOnly, deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { collect } from '../../node/support'
import { BLOCK, startWorld } from './support'

const QUICK_REPAIR = { repairIntervalMs: 2_000, repairLagMs: 200 }

it('blocks: a node was down while a number was reused: keeps no cell, hint or proof', async () => {
  const { cluster, client, run, create, stored, close } = await startWorld(3, QUICK_REPAIR)
  const provenAt = (node: number) => {
    const { cutoffs } = cluster.node(node).coordinator.shared.local
    return Array.from({ length: BLOCK }, (_, at) => cutoffs.provenOf(BLOCK + at)).filter(Boolean)
  }
  const old = await create('old')
  await run(client.set(old('a'), 1, { consistency: 'ALL' }))
  await cluster.advance(5_000)
  expect(provenAt(2)).toHaveLength(1)
  cluster.kill(2)
  await cluster.advance(3_000)
  await run(client.set(old('hinted'), 1))
  await cluster.advance(1_000)
  const holder = [0, 1].find((node) => cluster.node(node).reports.load().hintBytes > 0)!
  const { pending } = await run(client.keyspaces.drop('old', { purge: true }))
  expect(pending).toEqual([cluster.contactPoints[2]])
  const next = await create('next')
  await run(client.set(next('b'), 2))

  // The hint arrives when the block is open for the next keyspace.
  cluster.kill(holder)
  for (const node of [2, holder]) {
    await run(cluster.restart(node))
    await cluster.advance(4_000)
  }
  expect(await stored(2, 1)).toEqual([next('b')])
  expect(provenAt(2)).toHaveLength(1)
  for (const node of [0, 1, 2]) expect(cluster.node(node).reports.load().hintBytes).toBe(0)
  await close()
})

it('blocks: the power fails at any step of a purge: the next keyspace begins empty', async () => {
  const { cluster, client, run, create, stored, close } = await startWorld(1)
  for (let delayMs = 0; delayMs < 24; delayMs += byTier(4, 2)) {
    const key = await create(`round${delayMs}`)
    await run(client.set(key('a'), 1))
    expect(await stored(0, 1)).toEqual([key('a')])
    await run(client.keyspaces.drop(`round${delayMs}`))
    const purging = client.keyspaces.purge(`round${delayMs}`).catch(() => {})
    await cluster.advance(delayMs)
    cluster.powerCut(0)
    await run(cluster.restart(0))
    await run(purging)
    await run(client.keyspaces.purge(`round${delayMs}`).catch(() => {}))
  }
  await close()
})

it('blocks: a small part of the partitions has a purged keyspace: its space is freed', async () => {
  const { cluster, client, run, create, close } = await startWorld(1, { compression: 'none' })
  const { store } = cluster.node(0).coordinator.shared
  const [tagged, last] = [await create('tagged', { hashTags: true }), await create('last')]
  await run(
    client.setMany([
      ['a', 1],
      [last('a'), 1],
    ]),
  )
  for (let i = 0; i < 8; i += 1) await run(client.set(tagged(`{t}${i}`), Buffer.alloc(4_000)))
  await run(client.keyspaces.drop('tagged', { purge: true }))
  await cluster.advance(10_000)
  const { tableBytes, valueFileBytes } = store.stats()
  expect(tableBytes + valueFileBytes).toBeLessThan(4_000)
  expect(await run(client.getMany(['a', last('a')]))).toEqual([1, 1])
  await close()
})

deepTest(
  'blocks: purged under load, also while it moves: requests end, and nothing stays',
  async () => {
    const options = { ...QUICK_REPAIR, smallCollectionBytesMax: 1_024 }
    const { cluster, client, run, create, stored, close } = await startWorld(4, options)
    const failures = new Set<string>()
    for (const round of [...deepOnly(0, 1), 2]) {
      const key = await create('busy', { replicationFactor: 2 + (round % 2) })
      const redis = await RespClient.dial(cluster)
      await run(redis.ask('SELECT', 'busy'))
      const requests: (() => Promise<unknown>)[] = [
        () => client.set(key('plain'), 1),
        () => client.get(key('plain')),
        () => client.increment(key('count')),
        () => client.transaction(async (t) => void [t.set(key('a'), 1), t.set(key('b'), 1)]),
        () => collect(client.keys({ prefix: key(''), keyEncoding: 'buffer' })),
        () => redis.ask('RPUSH', 'list', 'x'.repeat(500)),
      ]
      let isOver = false
      const loops = requests.map(async (request) => {
        while (!isOver) await request().catch(({ code }) => failures.add(code))
      })
      await cluster.advance(50)
      if (round === 2) await run(client.keyspaces.change('busy', { replicationFactor: 3 }))
      await cluster.advance(50 + 7 * round)
      await run(client.keyspaces.drop('busy', { purge: true }))
      if (round > 0) await create(`heir${round}`)
      isOver = true
      await run(Promise.all(loops))
      await cluster.advance(8_000)
      for (const node of [0, 1, 2, 3]) {
        expect(await stored(node, keyspaceNumber(keyspaceIdOfKey(key(''))))).toEqual([])
        const { promises, closed } = cluster.node(node).coordinator.shared.local
        expect([promises.size, closed.size]).toEqual([0, 0])
      }
    }
    failures.delete(undefined!)
    expect([...failures]).toEqual(['CASSIO_NO_KEYSPACE'])
    expect((await run(client.members())).move).toBeNull()
    await close()
  },
)
