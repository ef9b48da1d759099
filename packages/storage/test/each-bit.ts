import { chooseSeed } from '../../../test/seed'

/**
 * With CASSIO_EXHAUSTIVE=1 all bits are tried, otherwise every n-th from an offset that depends on
 * the seed.
 */
export const EXHAUSTIVE = process.env.CASSIO_EXHAUSTIVE === '1'
const SEED = chooseSeed()

/**
 * Runs `attempt` for bits of a file. A failure names the bit. @returns the number of bits tried.
 */
export async function eachBit(
  bytes: number,
  stride: number,
  attempt: (bit: number) => Promise<void>,
): Promise<number> {
  const step = EXHAUSTIVE ? 1 : stride
  let tried = 0
  for (let bit = SEED % step; bit < bytes * 8; bit += step) {
    tried += 1
    try {
      await attempt(bit)
    } catch (error) {
      const where = `bit ${bit} of ${bytes * 8}`
      throw new Error(`${where} (seed ${SEED}; CASSIO_SEED=${SEED} replays it)`, { cause: error })
    }
  }
  return tried
}
