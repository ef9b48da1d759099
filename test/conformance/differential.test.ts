import { Cleanup } from '../integration/world'
import { chooseSeed, replayCommand, seeds } from '../seed'
import { byTier } from '../tiers'
import { FAMILIES } from './differential/draw-commands'
import { drawPlan, runDifferential } from './differential/run'
import { RawRedis, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

async function openRedis(): Promise<RawRedis> {
  const redis = await RawRedis.open(await startRedis(cleanup))
  cleanup.add(() => redis.close())
  return redis
}

describe('conformance: random commands on collections, while nodes are killed', () => {
  const withRedis = testWith('redis-server')

  withRedis('differential: all types around 8 KiB: the answers of Redis', async () => {
    const shape = {
      families: FAMILIES,
      keysPerFamily: 1,
      members: 40,
      memberBytes: 900,
      bulkMax: 30,
    }
    const plan = { seed: chooseSeed(), steps: 40, nodes: 3, shape }
    await runDifferential(await openRedis(), { ...plan, isTuned: false, changesFactor: false })
  })

  for (const seed of byTier([], seeds(6))) {
    withRedis(
      `differential: drawn sizes, thresholds and replicas, seed ${seed}: the answers of Redis`,
      async () => {
        await runDifferential(await openRedis(), drawPlan(seed, 200)).catch((error: Error) => {
          throw new Error(`replay with: ${replayCommand(seed)}\n${error.stack}`)
        })
      },
    )
  }
})
