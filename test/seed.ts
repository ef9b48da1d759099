/**
 * The seed of random tests that try other input in each run: `CASSIO_SEED` to replay a failure,
 * else `CASSIO_TEST_SEED`, which `.ci/run` derives from the sources, else a new one.
 */
export function chooseSeed(): number {
  const given = process.env.CASSIO_SEED ?? process.env.CASSIO_TEST_SEED
  return given === undefined ? Math.floor(Math.random() * 2 ** 31) : Number(given)
}
