/**
 * With `CASSIO_TEST_WORLD=N`, gives every simulation other latencies and node ids than its seed
 * would. Any change of the product's timing does the same, so a test that fails then has passed
 * by luck. The search's stage `worlds` sets the variable.
 */
const { join } = require('node:path')

/** Jest calls this before each file. */
module.exports = function changeWorlds() {
  const world = process.env.CASSIO_TEST_WORLD
  if (!world) return
  const env = require(join(__dirname, '../../packages/env/src/index.ts'))
  // In the shared realm an earlier file may have replaced it.
  if (env.Simulation.world === world) return
  const value = class extends env.Simulation {
    static world = world

    constructor(options) {
      super({ ...options, seed: `${options.seed}~${world}` })
    }
  }
  Object.defineProperty(env, 'Simulation', { value })
}
