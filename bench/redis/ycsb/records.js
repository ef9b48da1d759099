/**
 * YCSB's records, and loaders for them. A record is a hash `userN` with ten fields of 100 printable
 * characters, as the Redis binding writes it. The binding's own loader also adds each key to one
 * sorted set, which only workload E reads.
 */
const { Redis } = require('ioredis')
const { CassioClient, StoredValue } = require('../../../packages/client')
const { Values } = require('../../common/keys')
const { patiently } = require('../../common/patiently')

const FIELDS = Array.from({ length: 10 }, (_, at) => `field${at}`)
const FIELD_BYTES = 100
const RECORD_BYTES = FIELDS.length * FIELD_BYTES
const WRITERS = 512
const PROGRESS_MS = 30_000
const TYPE_HASH = 1

const values = new Values(RECORD_BYTES)
const keyOf = (index) => `user${index}`

/** @returns names and values in turn. */
function itemsOf(index) {
  const text = Buffer.from(values.at(index))
  // The pool has few different records. A rotation for each keeps compression from finding them.
  const turn = Math.floor(index / values.views.length)
  for (let at = 0; at < text.length; at += 1) text[at] = 32 + ((text[at] + turn) % 95)
  return FIELDS.flatMap((name, at) => [
    Buffer.from(name),
    text.subarray(at * FIELD_BYTES, (at + 1) * FIELD_BYTES),
  ])
}

/** A hash as nodes store it: docs/internals/formats/data-types.md. */
function storedHash(items) {
  const head = Buffer.alloc(8 + 2 * items.length)
  head.set([1, TYPE_HASH, 2])
  head.writeUInt32BE(items.length, 4)
  let end = 0
  for (const [at, item] of items.entries()) {
    end += item.length
    head.writeUInt16BE(end, 8 + 2 * at)
  }
  return new StoredValue('dataType', Buffer.concat([head, ...items]))
}

async function writeAll(count, write) {
  let next = 0
  const progress = setInterval(() => process.stderr.write(`  ${next} of ${count}\n`), PROGRESS_MS)
  const writer = async () => {
    while (next < count) await write(keyOf(next), itemsOf(next++))
  }
  await Promise.all(Array.from({ length: WRITERS }, writer)).finally(() => clearInterval(progress))
}

/** Writes whole records, as an import does. `HMSET` would need a round of Paxos for each. */
async function loadBySdk(contactPoints, count) {
  const client = new CassioClient({ contactPoints, timeoutMs: 60_000 })
  await client.connect()
  const write = (key, items) =>
    patiently(() => client.set(key, storedHash(items), { consistency: 'ALL' }))
  await writeAll(count, write).finally(() => client.disconnect())
}

async function loadByRedis(port, count) {
  const redis = new Redis({ port, host: '127.0.0.1', enableAutoPipelining: true })
  await writeAll(count, (key, items) => redis.hmset(key, items)).finally(() => redis.disconnect())
}

module.exports = { RECORD_BYTES, loadByRedis, loadBySdk }
