import { Announcer } from '../../packages/redis/src/pubsub/announcer'
import { QuietNodes } from '../../packages/redis/src/pubsub/quiet-nodes'
import { replayCommand, seeds } from '../seed'
import { byTier } from '../tiers'
import { replace } from './planted/planted-bug'
import { runPublishWorld } from './publish-world'

describe('publish: nodes restart, join, are cut off and pause', () => {
  test('publish: a confirmed subscriber gets every message, in order, and SUBSCRIBE does not hang', async () => {
    for (const seed of seeds(byTier(1, 2))) {
      const replay = replayCommand(seed)
      expect([replay, await runPublishWorld(seed)]).toEqual([replay, []])
    }
  }, 7_200_000)

  test.each<[string, RegExp, () => () => void]>([
    [
      'SUBSCRIBE is answered before the announcement',
      /nothing fails/,
      () =>
        replace(
          Announcer,
          'announce',
          (announce) =>
            function (this: Announcer) {
              void announce.call(this)
            },
        ),
    ],
    [
      'an announcement is not relayed',
      /from each other/,
      () => replace(Announcer, 'nextRelay', () => () => undefined),
    ],
    [
      'a promise outlasts the suspicion of its node',
      /from all/,
      () =>
        replace(
          QuietNodes,
          'tick',
          () =>
            function (this: { tickedMs: number; ports: { nowMs(): number } }) {
              this.tickedMs = this.ports.nowMs()
            },
        ),
    ],
    [
      'a promise counts although the announcement has overtaken it',
      /overtakes/,
      () =>
        replace(
          QuietNodes,
          'onPromise',
          (onPromise) =>
            function (this: QuietNodes, nodeId) {
              onPromise.call(this, nodeId, Number.POSITIVE_INFINITY)
            },
        ),
    ],
  ])('publish: planted bug: %s: found', async (_, faults, plant) => {
    const takeOut = plant()
    try {
      // A bug that needs a race does not show in every schedule.
      let violations = 0
      for (let seed = 1; seed <= 8 && violations === 0; seed += 1) {
        violations = (await runPublishWorld(seed, faults)).length
      }
      expect(violations).toBeGreaterThan(0)
    } finally {
      takeOut()
    }
  })
})
