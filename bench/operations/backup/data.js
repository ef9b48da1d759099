/** The bulk of a cluster's data: random values, and a checksum of each for the comparison. */
const { randomBytes } = require('node:crypto')
const { storedKey } = require('../../common/keys')
const { patiently } = require('../../common/patiently')

const BATCH_KEYS = 200
const BATCHES_IN_FLIGHT = 6
const PREFIX = 'key:'

/** The values are random, so their two ends tell them apart. Packs have checksums of their own. */
const markOf = (value) => value.readInt32LE(0) ^ value.readInt32LE(value.length - 4) ^ value.length

class Data {
  constructor(bytes, valueBytes) {
    this.valueBytes = valueBytes
    this.count = Math.round(bytes / (valueBytes + storedKey(0).length))
    this.marks = new Int32Array(this.count)
  }

  /** Gives every `step`th key a new value. */
  async write(client, step = 1) {
    const { valueBytes, count, marks } = this
    let next = 0
    const work = async () => {
      while (next < count) {
        const pool = randomBytes(BATCH_KEYS * valueBytes)
        const entries = []
        for (let at = 0; at < pool.length && next < count; at += valueBytes, next += step) {
          const value = pool.subarray(at, at + valueBytes)
          marks[next] = markOf(value)
          entries.push([storedKey(next), value])
        }
        await patiently(() => client.setMany(entries))
      }
    }
    await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, work))
  }

  /** @throws Error unless the cluster has exactly these keys, each with its last value. */
  async compare(client) {
    let right = 0
    for await (const { key, value } of client.scan({ prefix: PREFIX })) {
      if (this.marks[key.slice(PREFIX.length) / 2] !== markOf(value))
        throw new Error(`${key} differs`)
      right += 1
    }
    if (right !== this.count) throw new Error(`${right} of ${this.count} keys are there`)
  }
}

module.exports = { Data }
