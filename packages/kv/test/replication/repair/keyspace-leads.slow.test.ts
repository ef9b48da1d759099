import { BLOCK, startWorld } from '../../services/keyspaces/support'

const INTERVAL_MS = 4_000

it('repair: keyspaces: compares what was written, also if its leader has missed it', async () => {
  const options = { repairIntervalMs: INTERVAL_MS, repairLagMs: 200 }
  const { cluster, client, run, create, stored, close } = await startWorld(3, options)
  const leads = () => [0, 1, 2].map((i) => cluster.node(i).reports.status().repair.leads)
  const total = () => leads().reduce((sum, each) => sum + each)
  const key = await create('shop')
  expect(total()).toBe(BLOCK)

  // Node 0 misses the writes, and gets no hints. It is the first replica of a third of them.
  for (const node of [1, 2]) cluster.node(node).coordinator.setHints(undefined)
  cluster.kill(0)
  await cluster.advance(2_000)
  const keys = Array.from({ length: 12 }, (_, i) => key(`k${i}`))
  await run(client.setMany(keys.map((each) => [each, 1] as const)))
  await run(cluster.restart(0))
  await cluster.advance(4 * INTERVAL_MS)
  expect(await stored(0, 1)).toHaveLength(keys.length)
  expect(total()).toBe(BLOCK)

  await run(client.deletePrefix(key('')))
  await cluster.advance(3 * INTERVAL_MS)
  await run(cluster.node(0).coordinator.shared.store.compact())
  expect(await stored(0, 1)).toEqual([])
  expect(await run(client.repair())).toMatchObject({ verified: 2 * BLOCK, failures: [] })
  await close()
})

it('repair: keyspaces: a replica returns after intervals: it gets each cell once', async () => {
  const options = { repairIntervalMs: INTERVAL_MS, repairLagMs: 200, hintBytesMax: 0 }
  const { cluster, client, run, create, stored, close } = await startWorld(3, options)
  const key = await create('shop')
  cluster.kill(0)
  await cluster.advance(2_000)
  const keys = Array.from({ length: 12 }, (_, i) => key(`k${i}`))
  await run(client.setMany(keys.map((each) => [each, 1] as const)))
  await cluster.advance(3 * INTERVAL_MS)
  const leads = [1, 2].map((i) => cluster.node(i).reports.status().repair.leads)
  expect(leads[0]! + leads[1]!).toBe(BLOCK + keys.length)

  await run(cluster.restart(0))
  await cluster.advance(INTERVAL_MS)
  expect(await stored(0, 1)).toHaveLength(keys.length)
  const copied = [0, 1, 2].map((i) => cluster.node(i).context.counters.cellsRepaired)
  expect(copied.reduce((sum, each) => sum + each)).toBe(keys.length)
  await close()
})
