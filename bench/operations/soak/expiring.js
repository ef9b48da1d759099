/**
 * A program that writes values with a time to live, and reads one after each write: by turns its
 * own, one from half its life ago, and one that has expired. So each restart is followed by reads
 * of values that were acknowledged before it.
 */
const assert = require('node:assert/strict')
const { createHash } = require('node:crypto')

const TTL_MS = 60_000
const VALUE_BYTES = 1_000
/** How long ago the values were written that the calls read. */
const AGES_MS = [0, TTL_MS / 2, TTL_MS * 1.5]
/** CQL rounds an expiry to seconds, so a read this near to it may have either answer. */
const MARGIN_MS = 2_000

const bytesOf = (n) => createHash('shake256', { outputLength: VALUE_BYTES }).update(`${n}`).digest()

/** @param store `write(n, value)`, `read(n)`, and optionally `close()`. */
function expiring({ perSecond, write, read, close }, nowMs = Date.now) {
  const distances = AGES_MS.map((ageMs) => (ageMs / 1_000) * perSecond)
  /** When each recent write that was acknowledged began and ended. */
  const written = new Map()
  return {
    perSecond,
    async call(n) {
      written.delete(n - 2 * distances.at(-1))
      const beganMs = nowMs()
      await write(n, bytesOf(n))
      written.set(n, { beganMs, endedMs: nowMs() })

      const earlier = n - distances[n % distances.length]
      const wanted = written.has(earlier) ? earlier : n
      const [times, askedMs] = [written.get(wanted), nowMs()]
      const value = await read(wanted)
      if (value === undefined) {
        assert(nowMs() > times.beganMs + TTL_MS - MARGIN_MS, `the value ${wanted} is lost`)
      } else {
        assert(askedMs < times.endedMs + TTL_MS + MARGIN_MS, `the value ${wanted} has not expired`)
        assert(bytesOf(wanted).equals(value), `the value ${wanted} is wrong`)
      }
    },
    async finish() {
      await close?.()
      return []
    },
  }
}

module.exports = { expiring, TTL_MS }
