import { ChangeVotes } from '../../packages/kv/src/replication/watch/change-votes'
import { FeedScope } from '../../packages/kv/src/replication/watch/feed-scope'
import { Watches } from '../../packages/kv/src/replication/watch/watches'
import { chooseSeed, replayCommand, seeds } from '../seed'
import { byTier, deepOnly, deepTest } from '../tiers'
import { drawSites } from './follower-sites'
import { replace } from './planted/planted-bug'
import { faultsOf, runWatchWorld } from './watch-world'

const PLANTED_SEEDS_MAX = 10
/** The gate's runs are short. This is the first whose faults would show the bugs planted below. */
const GATE_SEED = 4

describe('watches: nodes crash, are cut off and pause', () => {
  test("watches: no acknowledged change is missed without a gap, and each key's changes are in order", async () => {
    for (const seed of byTier([chooseSeed(GATE_SEED)], seeds(2))) {
      const world = await runWatchWorld(seed)
      expect(world.told.every((events) => events.length > 50)).toBe(true)
      const replay = replayCommand(seed)
      expect([replay, faultsOf(world).slice(0, 5)]).toEqual([replay, []])
    }
  }, 7_200_000)

  deepTest.each([
    ...deepOnly({ replicationFactor: 3, isHard: false }),
    { replicationFactor: 1, isHard: true },
  ] as const)(
    'watches: members change, %j: watches of keys miss nothing',
    async (moves) => {
      for (const seed of seeds(1)) {
        const world = await runWatchWorld(seed, moves)
        expect(world.told.every((events) => events.length > 5)).toBe(true)
        const replay = replayCommand(seed)
        expect([replay, faultsOf(world).slice(0, 5)]).toEqual([replay, []])
      }
    },
    7_200_000,
  )

  deepTest.each(seeds(1))(
    'watches: two datacenters, a keyspace with hash tags: seed %d',
    async (seed) => {
      const world = await runWatchWorld(seed, undefined, drawSites(seed))
      expect(world.told.every((events) => events.length > 5)).toBe(true)
      const replay = replayCommand(seed)
      expect([replay, faultsOf(world).slice(0, 5)]).toEqual([replay, []])
    },
    600_000,
  )

  deepTest(
    'watches: planted bug: a watch of one key stays with its first replicas: found',
    async () => {
      const takeOut = replace(
        FeedScope,
        'setView',
        (setView) =>
          function (this: FeedScope, view, nowMs) {
            return this.ids.size === 0 && setView.call(this, view, nowMs)
          },
      )
      try {
        let faults: readonly string[] = []
        // The bug shows only if a watched key moves.
        for (let seed = 1; seed <= PLANTED_SEEDS_MAX && faults.length === 0; seed += 1) {
          faults = faultsOf(await runWatchWorld(seed, { replicationFactor: 1, isHard: false }))
        }
        expect(faults).not.toEqual([])
      } finally {
        takeOut()
      }
    },
  )

  deepTest.each<[string, () => { mockRestore(): void }]>([
    [
      'a change is told as soon as one replica shows it',
      () => {
        const { add } = ChangeVotes.prototype
        return jest.spyOn(ChangeVotes.prototype, 'add').mockImplementation(function (
          this: ChangeVotes,
          change,
          replicas,
          nowMs,
        ) {
          return add.call(this, change, { ...replicas, factor: 1 }, nowMs)
        })
      },
    ],
    [
      'a watch that goes on through another node begins anew',
      () => {
        const { open } = Watches.prototype
        return jest.spyOn(Watches.prototype, 'open').mockImplementation(function (
          this: Watches,
          filter,
        ) {
          return open.call(this, filter)
        })
      },
    ],
  ])('watches: planted bug: %s: found', async (_what, plant) => {
    const planted = plant()
    try {
      let faults: readonly string[] = []
      for (let seed = 1; seed <= PLANTED_SEEDS_MAX && faults.length === 0; seed += 1) {
        faults = faultsOf(await runWatchWorld(seed))
      }
      expect(faults).not.toEqual([])
    } finally {
      planted.mockRestore()
    }
  })
})
