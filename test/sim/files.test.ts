import { runFiles } from './files/files-run'

const SEEDS = 3 * Number(process.env.CASSIO_SEEDS_FACTOR ?? 1)
const only = process.env.CASSIO_SEED
const seeds = only === undefined ? Array.from({ length: SEEDS }, (_, i) => i + 1) : [Number(only)]

describe('simulation: files: whole or not at all, whatever happens', () => {
  const rare = { resumed: 0, mended: 0 }

  test.each(seeds)('simulation: files: seed %i', async (seed) => {
    try {
      const { puts, reads, resumed, mended } = await runFiles(seed)
      rare.resumed += resumed
      rare.mended += mended
      // A run in which little succeeds finds nothing.
      const isWorth = puts > 10 && reads > 20
      expect([isWorth, { puts, reads, resumed, mended }]).toEqual([true, expect.anything()])
    } catch (error) {
      const replay = `CASSIO_SEED=${seed} npx jest test/sim/files`
      throw new Error(`seed ${seed} failed; replay with: ${replay}\n${(error as Error).stack}`)
    }
  })

  // A single seed may have no fault during an upload.
  test('simulation: files: some uploads were resumed, and some mended', () => {
    if (only === undefined) expect(Math.min(rare.resumed, rare.mended)).toBeGreaterThan(0)
  })
})
