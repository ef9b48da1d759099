/** @jest-sandbox */
import { startCluster } from '@cassiopeia/server'

const changeWorlds = require('./other-worlds')

async function traceOfSeed(): Promise<number> {
  await using cluster = await startCluster({ simulated: true, nodes: 1, seed: 1 })
  return cluster.simulation.traceHash
}

test('other worlds: the variable is set: the same seed gives another history', async () => {
  const before = await traceOfSeed()
  process.env.CASSIO_TEST_WORLD = 'other'
  changeWorlds()
  const after = await traceOfSeed()
  expect(after).not.toBe(before)
  expect(await traceOfSeed()).toBe(after)
})
