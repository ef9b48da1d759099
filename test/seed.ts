/**
 * The two variables that all random tests obey.
 *
 * `CASSIO_TEST_SEED` is the seed of a test with one random input, and the first seed of a test
 * with many. `CASSIO_TEST_AMOUNT` multiplies the number of seeds and cases: 0 leaves one, and
 * `all` makes the tests of faults try every I/O call and every bit.
 */
import { spawnSync } from 'node:child_process'

const { CASSIO_TEST_SEED: SEED_TEXT, CASSIO_TEST_AMOUNT: AMOUNT_TEXT = '1' } = process.env

// Text that became NaN would make loops run no case, and their tests pass.
if (SEED_TEXT !== undefined && !/^\d+(:\d+)?$/.test(SEED_TEXT)) {
  throw new Error(`CASSIO_TEST_SEED must be a whole number or SEED:CALL, not '${SEED_TEXT}'`)
}
if (!/^(all|\d+(\.\d+)?)$/.test(AMOUNT_TEXT)) {
  throw new Error(`CASSIO_TEST_AMOUNT must be a number or 'all', not '${AMOUNT_TEXT}'`)
}

/** `CASSIO_TEST_SEED=4:137` makes a crash test try only its I/O call 137, with seed 4. */
export const [GIVEN_SEED, GIVEN_CALL] = SEED_TEXT?.split(':').map(Number) ?? []

export const IS_EXHAUSTIVE: boolean = AMOUNT_TEXT === 'all'
const FACTOR = IS_EXHAUSTIVE ? 1 : Number(AMOUNT_TEXT)

/**
 * Whether a test runs at least its usual seeds. Only then may it expect that they took every rare
 * path.
 */
export const HAS_USUAL_SEEDS: boolean = GIVEN_SEED === undefined && FACTOR >= 1

/** Whether more seeds than usual, or certain ones, are asked for. Costly tests run only then. */
export const IS_SEARCH: boolean = GIVEN_SEED !== undefined || FACTOR > 1

/**
 * Returns the seed of a test that tries other input in each run. In CI it follows from the
 * sources, so that each change tries other input and a repeated run tries the same.
 */
export function chooseSeed(): number {
  const seed = GIVEN_SEED ?? (process.env.CI ? seedOfSources() : undefined)
  return seed ?? Math.floor(Math.random() * 2 ** 31)
}

function seedOfSources(): number | undefined {
  const git = spawnSync('git', ['rev-parse', 'HEAD^{tree}'], { cwd: __dirname, encoding: 'utf8' })
  return git.status === 0 ? Number.parseInt(git.stdout.slice(0, 7), 16) : undefined
}

/** Returns the seed of a test that tries the same input in each run. */
export function fixedSeed(usual = 1): number {
  return GIVEN_SEED ?? usual
}

/** Scales the usual number of seeds or cases. The result is at least 1. */
export function amount(usual: number): number {
  return Math.max(1, Math.round(usual * FACTOR))
}

/** Returns consecutive seeds, by default 1 to `usualCount`. */
export function seeds(usualCount: number): number[] {
  return Array.from({ length: amount(usualCount) }, (_, i) => fixedSeed() + i)
}

/** Returns the command that repeats the running test, beginning with `seed`. */
export function replayCommand(seed: number | string): string {
  const { testPath, currentTestName = '' } = expect.getState()
  const pattern = currentTestName.replace(/[.*+?^${}()|[\]\\]/g, '\\$&').replaceAll("'", '.')
  return `CASSIO_TEST_SEED=${seed} npx jest ${testPath} -t '${pattern}'`
}

/** Defines a test that calls `run` for each seed. A failure names the command that repeats it. */
export function testSeeds(
  name: string,
  usualCount: number,
  run: (seed: number) => Promise<void>,
): void {
  test(name, async () => {
    for (const seed of seeds(usualCount)) {
      try {
        await run(seed)
      } catch (error) {
        const replay = replayCommand(seed)
        throw new Error(`seed ${seed} failed; replay with: ${replay}\n${(error as Error).stack}`)
      }
    }
  })
}
