import { inWorld } from '../../../packages/sql/test/world'
import type { Checker, Scenario } from './scenario'

const WRITERS = 8
const ROUNDS = 8
const WRITES_PER_ROUND = 4

/**
 * Writers work through two views on a store in memory, whose watches reorder the keys of a write.
 * After each round, all subscriptions are compared with new runs. One round has a gap, and one a
 * new schema. In some, watches skip versions, or commits stop halfway. Views are filled meanwhile.
 */
export function runModelWorld<Checks extends Checker>(
  seed: number,
  scenario: Scenario<Checks>,
): Promise<Checks> {
  return inWorld(
    async (world) => {
      const { random, store } = world
      const views = [world.sql, world.open()]
      await world.sql.write({ statements: scenario.firstRows })
      await world.sleep(1_000)
      const judge = scenario.checkerOf(views, random)
      await judge.subscribe()
      const fill = async (afterMs: number) => {
        await world.sleep(afterMs)
        const view = world.open()
        await view.ready(60_000)
        judge.checkFilled(view)
        view.close()
      }
      for (let round = 0; round < ROUNDS && judge.faults.length === 0; round += 1) {
        store.delayMs = 1 + random.below(20)
        store.lossChance = round % 3 === 1 ? 0.1 : 0
        store.lagMs = round % 3 === 2 ? random.below(500) : 0
        // A skip freezes the view, which would cover for the rarer skips of round 5.
        store.skips = (name, count) =>
          round === 2
            ? random.chance(0.5)
            : round === 5 && count === 1 && !name.includes('counters')
        const writing = Array.from({ length: WRITERS }, async (_, writer) => {
          for (let i = 0; i < WRITES_PER_ROUND; i += 1) await judge.write(writer)
        })
        if (round % 2 === 0) writing.push(fill(random.below(200)))
        if (round === 3) await judge.changeSchema()
        if (round === ROUNDS - 2) {
          await world.sleep(random.below(100))
          store.isCutOff = true
          await world.sleep(random.below(15_000))
          store.isCutOff = false
        }
        await Promise.all(writing)
        await world.sleep(5_000)
        judge.checkSubscriptions()
      }
      await world.sleep(20_000)
      const fresh = world.open()
      await fresh.ready()
      judge.checkEnd(fresh)
      return judge
    },
    { schema: scenario.schema, seed },
  )
}
