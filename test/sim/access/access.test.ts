import { runAccessWorld } from './run'

/** `CASSIO_SEEDS_FACTOR=100` runs more seeds; `CASSIO_ACCESS_SEED` names the first one. */
const SEEDS = 2 * Number(process.env.CASSIO_SEEDS_FACTOR ?? 1)
const FIRST = Number(process.env.CASSIO_ACCESS_SEED ?? 1)

/** Without these, a run has proven little. */
const EXPECTED = [
  'set ok',
  'set CASSIO_FORBIDDEN',
  'scanned ok',
  'watched ok',
  'login token ok',
  'login token CASSIO_UNAUTHORIZED',
  'login password CASSIO_UNAUTHORIZED',
  'unconfirmed edit',
]

describe('access: users change while nodes fail', () => {
  test('access: seeds: each answer follows from a map that its node had', async () => {
    const seen = new Set<string>()
    for (let seed = FIRST; seed < FIRST + SEEDS; seed += 1) {
      const { violations, counts } = await runAccessWorld(seed)
      const replay = `CASSIO_ACCESS_SEED=${seed} npx jest test/sim/access`
      expect([replay, violations.slice(0, 5)]).toEqual([replay, []])
      for (const what of counts.keys()) seen.add(what)
    }
    expect(EXPECTED.filter((what) => !seen.has(what))).toEqual([])
  }, 7_200_000)
})
