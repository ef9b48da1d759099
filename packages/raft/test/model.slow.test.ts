import { amount, chooseSeed } from '../../../test/seed'
import * as api from '../src'
import { runModel } from './model'
import { PLANTED_BUGS, withBug } from './planted'

const FIRST_SEED = chooseSeed(0)

/** What the checks say; anything else would be a bug that was planted badly. */
const RULE =
  /safety|completeness|matching|joint consensus|liveness|was committed|not noticed|votes once|stay in the log/

/** @returns the first seed that fails, and why. */
function search(raft: typeof api, first: number, count: number): string | undefined {
  for (let seed = first; seed < first + count; seed += 1) {
    try {
      runModel(raft, seed)
    } catch (error) {
      return `CASSIO_TEST_SEED=${seed}: ${(error as Error).message}`
    }
  }
  return undefined
}

test('raft model: random faults and changes of members: safe, and live after healing', () => {
  expect(search(api, FIRST_SEED, amount(100))).toBeUndefined()
})

test('raft model: most members are far: safe, and live after healing', () => {
  class FarRaft<Command, Data> extends api.Raft<Command, Data> {
    constructor(options: api.RaftOptions, state: api.State<Command, Data>) {
      super({ ...options, isFar: (id) => id !== 'a' }, state)
    }
  }
  expect(search({ ...api, Raft: FarRaft }, FIRST_SEED, amount(20))).toBeUndefined()
})

test.each(PLANTED_BUGS.map((bug) => [bug.name, bug] as const))(
  'raft model: planted bug: found (%s)',
  (_, bug) => {
    expect(search(withBug(bug), bug.seed, amount(1))).toMatch(RULE)
  },
)
