/**
 * A source of random numbers. Real ones are unpredictable; simulated ones repeat for the same seed.
 */
export interface Random {
  /** A uniform integer from 0 to 2^32 - 1. */
  u32(): number
  /** A uniform number in [0, 1). */
  unit(): number
  /** A new buffer with `length` random bytes. The real ones are suitable for keys and nonces. */
  bytes(length: number): Buffer
}
