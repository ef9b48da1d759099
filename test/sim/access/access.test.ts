import { replayCommand, seeds } from '../../seed'
import { deepTest, HAS_ALL_SEEDS } from '../../tiers'
import { runAccessWorld } from './run'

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
  'select ok',
  'insert CASSIO_FORBIDDEN',
  'rivals GRANT ok and refused',
]

describe('access: users change while nodes fail', () => {
  deepTest(
    'access: seeds: each answer follows from a map that its node had',
    async () => {
      const seen = new Set<string>()
      for (const seed of seeds(2)) {
        const { violations, counts } = await runAccessWorld(seed)
        const replay = replayCommand(seed)
        expect([replay, violations.slice(0, 5)]).toEqual([replay, []])
        for (const what of counts.keys()) seen.add(what)
      }
      if (HAS_ALL_SEEDS) expect(EXPECTED.filter((what) => !seen.has(what))).toEqual([])
    },
    7_200_000,
  )
})
