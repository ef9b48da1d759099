import { testSeeds } from '../../seed'
import { byTier } from '../../tiers'
import { drawQueues, playQueues } from './queues'

testSeeds(
  'queues: seeds: no call fails because of an earlier one',
  byTier(4, 200),
  async (seed) => {
    expect(await playQueues(drawQueues(seed))).toEqual([])
  },
)
