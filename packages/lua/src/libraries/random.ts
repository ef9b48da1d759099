import { type Library, LuaError } from '../interpreter/lua-machine'

/**
 * The generator is `x = x · 0x5DEECE66D + 11` modulo 2^48. `x` is kept in two halves of 24 bits, so
 * that the products are exact in a double.
 */
const FACTOR_HIGH = 0x5de
const FACTOR_LOW = 0xece66d
const ADDEND = 11
const HALF = 2 ** 24
/** The lowest 16 bits of the state after seeding. */
const SEED_TAIL = 0x330e
const RESULT_MAX = 2 ** 31 - 1

/**
 * Generates the same random numbers as Redis does for the same seed.
 *
 * @see POSIX, lrand48
 */
export class Random48 {
  private high = 0
  private low = 0

  constructor() {
    this.seed(0)
  }

  /** @param seed An integer, of which the lowest 32 bits are used. */
  seed(seed: number): void {
    this.high = (seed >>> 8) % HALF
    this.low = (seed & 0xff) * 2 ** 16 + SEED_TAIL
  }

  /** Returns a number in [0, 1). */
  next(): number {
    const low = this.low * FACTOR_LOW + ADDEND
    const carried = Math.floor(low / HALF) + this.low * FACTOR_HIGH
    this.high = (this.high * FACTOR_LOW + carried) % HALF
    this.low = low % HALF
    const bits = this.high * 2 ** 7 + Math.floor(this.low / 2 ** 17)
    return (bits % RESULT_MAX) / RESULT_MAX
  }
}

/** The functions `math.random` and `math.randomseed`. */
export function randomLibrary(random: Random48): Library {
  return {
    random: (lua) => {
      const { top } = lua
      const unit = random.next()
      if (top > 2) throw new LuaError('wrong number of arguments')
      if (top === 0) lua.pushNumber(unit)
      else {
        const low = top === 1 ? 1 : lua.argInteger(1)
        const high = lua.argInteger(top)
        if (low > high) lua.argError(top, 'interval is empty')
        lua.pushNumber(Math.floor(unit * (high - low + 1)) + low)
      }
      return 1
    },
    randomseed: (lua) => {
      random.seed(lua.argInteger(1))
      return 0
    },
  }
}
