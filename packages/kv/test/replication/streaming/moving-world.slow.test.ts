import { deepOnly } from '../../../../../test/tiers'
import { MovingWorld } from './moving-world'

test.each<[number, boolean]>([...deepOnly<[number, boolean]>([1, false]), [2, true]])(
  'rows move at random under load: nothing is lost (seed %i, crashes: %s)',
  async (seed, crashes) => {
    const world = new MovingWorld(seed, { crashes })
    await world.run()
    expect(world.violations).toEqual([])
    expect(world.acknowledged).toBeGreaterThan(500)
    expect(world.moved).toBeGreaterThan(50)
    expect(world.forgotten).toBeGreaterThan(50)
  },
)
