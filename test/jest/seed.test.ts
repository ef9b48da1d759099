/** @jest-sandbox */
import type * as Seed from '../seed'

/** Loads test/seed.ts anew, with only these variables set. */
function load(variables: Record<string, string>): typeof Seed {
  jest.replaceProperty(process, 'env', { PATH: process.env.PATH, ...variables })
  jest.resetModules()
  return require('../seed')
}

afterEach(() => jest.restoreAllMocks())

test.each([
  [{}, [1, 2, 3], true],
  [{ CI: 'true' }, [1, 2, 3], true],
  [{ CASSIO_TEST_AMOUNT: '2' }, [1, 2, 3, 4, 5, 6], true],
  [{ CASSIO_TEST_AMOUNT: 'all' }, [1, 2, 3], true],
  [{ CASSIO_TEST_SEED: '7' }, [7, 8, 9], false],
  [{ CASSIO_TEST_SEED: '0', CASSIO_TEST_AMOUNT: '0' }, [0], false],
])('seed: with %j: a test of three seeds runs %j', (variables, expected, isUsual) => {
  const { seeds, HAS_USUAL_SEEDS } = load(variables)
  expect([seeds(3), HAS_USUAL_SEEDS]).toEqual([expected, isUsual])
})

test.each([{}, { CI: 'true' }])('seed: with %j: a test of one input always gets seed 1', (set) => {
  expect(load(set).chooseSeed()).toBe(1)
})

test('seed: the search: the replay command has its variables', () => {
  const { replayCommand } = load({ CASSIO_TEST_DEEP: '1', CASSIO_TEST_AMOUNT: '2' })
  expect(replayCommand(5)).toMatch(/^CASSIO_TEST_DEEP=1 CASSIO_TEST_AMOUNT=2 CASSIO_TEST_SEED=5 /)
})

describe('seed: seed 7 of a test is a known failure', () => {
  /** Runs the test that `testSeeds` defines. Seeds in `errors` throw. */
  async function run(errors: Record<number, string>, variables = {}): Promise<number[]> {
    jest.doMock('../known-failures', () => ({
      knownFailuresOf: () => [{ seed: 7, symptom: /too slow/ }],
    }))
    const define = jest.spyOn(globalThis, 'test').mockImplementation()
    const tried: number[] = []
    load(variables).testSeeds('name', 2, async (seed) => {
      tried.push(seed)
      if (seed in errors) throw new Error(errors[seed])
    })
    await (define.mock.calls[0]![1] as () => Promise<void>)()
    return tried
  }

  test('it has its symptom: the test passes', async () => {
    expect(await run({ 7: 'too slow' })).toEqual([1, 2, 7])
  })

  test.each([
    ['it passes', {}, {}, 'seed 7 is in test/known-failures.ts, but passes'],
    ['it has another symptom', { 7: 'wrong answer' }, {}, 'seed 7 failed'],
    ['another seed has the symptom', { 2: 'too slow', 7: 'too slow' }, {}, 'seed 2 failed'],
    ['it is replayed', { 7: 'too slow' }, { CASSIO_TEST_SEED: '7' }, 'seed 7 failed'],
  ])('%s: the test fails', async (_, errors, variables, message) => {
    await expect(run(errors, variables)).rejects.toThrow(message)
  })
})

test('seed: a seed with a call, also in CI: both are used', () => {
  const { chooseSeed, GIVEN_CALL } = load({ CASSIO_TEST_SEED: '4:137', CI: 'true' })
  expect([chooseSeed(), GIVEN_CALL]).toEqual([4, 137])
})

test.each(['CASSIO_TEST_SEED', 'CASSIO_TEST_AMOUNT'])('seed: %s is no number: refused', (name) => {
  expect(() => load({ [name]: 'many' })).toThrow(name)
})

test("seed: a title with (brackets) and 'quotes': the replay command selects it", () => {
  const [, pattern] = /^CASSIO_TEST_SEED=5 npx jest .+ -t '([^']*)'$/.exec(
    load({}).replayCommand(5),
  )!
  expect(expect.getState().currentTestName).toMatch(new RegExp(pattern!))
})
