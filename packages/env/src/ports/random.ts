/** A source of random numbers. A real source is unpredictable; a simulated one follows its seed. */
export interface Random {
  /** A uniform integer from 0 to 2^32 - 1. */
  u32(): number
  /** A uniform number in [0, 1). */
  unit(): number
  /** A new buffer with `length` random bytes. From a real source they suit keys and nonces. */
  bytes(length: number): Buffer
}
