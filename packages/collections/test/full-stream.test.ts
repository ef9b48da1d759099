import { xadd, xlen, xtrim } from '../src/stream'
import { entriesIn } from './stream-entries'

const BYTES_MAX = 100_000
const field = Buffer.from('data')

/** Entries of sizes that vary, each added with MAXLEN ~ 1000. */
function fill(roughBytesMax: number | undefined) {
  let value: Buffer | undefined
  let squeezed = 0
  for (let i = 1; i <= 500; i += 1) {
    const entry = [field, Buffer.alloc((i * 37) % 900, 'x')]
    const trim = { maxLength: 1_000, ...(roughBytesMax && { roughBytesMax }) }
    const added = xadd(value, { ms: BigInt(i) }, entry, 0, trim)
    value = added.next!
    squeezed += added.reply.squeezed
    if (roughBytesMax && value.length > roughBytesMax) throw new Error(`${value.length} bytes`)
  }
  return { value: value!, squeezed }
}

describe('data types: a stream that is full', () => {
  test('data types: MAXLEN ~ N on a full stream: keeps the newest entries that fit, and counts them', () => {
    const whole = fill(undefined)
    expect([xlen(whole.value), whole.squeezed]).toEqual([500, 0])
    const { value, squeezed } = fill(BYTES_MAX)
    expect(xlen(value) + squeezed).toBe(500)
    const newest = entriesIn(whole.value).slice(-xlen(value))
    expect(entriesIn(value)).toEqual(newest)
    // One more would have been too much.
    expect(value.length).toBeGreaterThan(BYTES_MAX - 1_000)
  })

  test('data types: XTRIM MAXLEN ~ N does the same, and leaves alone what fits', () => {
    const { value } = fill(undefined)
    const trim = { maxLength: 1_000, roughBytesMax: BYTES_MAX }
    const { next, reply } = xtrim(value, trim)
    expect(next!.length).toBeLessThanOrEqual(BYTES_MAX)
    expect(reply).toEqual({ removed: 500 - xlen(next!), squeezed: 500 - xlen(next!) })
    expect(xtrim(next!, trim).next).toBeUndefined()
  })

  test('data types: an entry that is too large by itself removes no others', () => {
    const { value } = fill(BYTES_MAX)
    const large = [field, Buffer.alloc(BYTES_MAX)]
    const trim = { maxLength: 1_000, roughBytesMax: BYTES_MAX }
    const added = xadd(value, { ms: 999n }, large, 0, trim)
    expect(xlen(added.next!)).toBe(xlen(value) + 1)
  })
})
