/** Commands on random elements of collections whose size they do not change. */
const { equal, notEqual } = require('node:assert/strict')
const { whole } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')

/** With values of this size, 100 elements are still one value. */
const VALUE = 'v'.repeat(16)
const ADDED_TOGETHER = 1_000
const PROGRESS_ELEMENTS = 500_000

const below = (count) => Math.floor(Math.random() * count)
const nameOf = (i) => `element:${i}`

/** How each type adds the elements with these numbers, and the command that counts them. */
const TYPES = {
  hash: {
    add: (redis, key, numbers) =>
      redis.hset(
        key,
        numbers.flatMap((i) => [nameOf(i), VALUE]),
      ),
    count: 'hlen',
  },
  zset: {
    add: (redis, key, numbers) =>
      redis.zadd(
        key,
        numbers.flatMap((i) => [below(1e9), nameOf(i)]),
      ),
    count: 'zcard',
  },
  list: { add: (redis, key, numbers) => redis.rpush(key, numbers.map(nameOf)), count: 'llen' },
  stream: {
    add: (redis, key, numbers) => Promise.all(numbers.map(() => redis.xadd(key, '*', 'f', VALUE))),
    count: 'xlen',
  },
}

const COMMANDS = {
  HSET: async (redis, size) =>
    equal(await redis.hset(`hash:${size}`, nameOf(below(size)), String(below(1e15))), 0),
  ZADD: async (redis, size) =>
    equal(await redis.zadd(`zset:${size}`, below(1e9), nameOf(below(size))), 0),
  ZSCORE: async (redis, size) =>
    notEqual(await redis.zscore(`zset:${size}`, nameOf(below(size))), null),
  ZRANK: async (redis, size) =>
    notEqual(await redis.zrank(`zset:${size}`, nameOf(below(size))), null),
  async 'LPUSH and RPOP'(redis, size) {
    equal(await redis.lpush(`list:${size}`, VALUE), size + 1)
    notEqual(await redis.rpop(`list:${size}`), null)
  },
  'XADD with MAXLEN': (redis, size) =>
    redis.xadd(`stream:${size}`, 'MAXLEN', size, '*', 'f', VALUE),
}

/** The sizes take turns. The first round warms the nodes up, and does not count. */
async function measureCommands(subject, { sizes, rounds, small }) {
  const { redis } = subject
  for (const size of sizes) for (const type of Object.keys(TYPES)) await fill(redis, type, size)
  await subject.rest()
  const rows = []
  for (const [name, call] of Object.entries(COMMANDS)) {
    console.error(name)
    const all = []
    for (let round = small ? 1 : 0; round <= rounds; round += 1) {
      const micros = []
      for (const size of sizes) micros.push((await subject.time(() => call(redis, size))).micros)
      if (round > 0) all.push(micros)
    }
    rows.push({
      name,
      micros: sizes.map((_, i) => spreadOf(all.map((micros) => micros[i]))),
      growth: spreadOf(all.map((micros) => micros.at(-1) / micros[0])),
    })
  }
  return rows
}

async function fill(redis, type, size) {
  const key = `${type}:${size}`
  for (let from = 0; from < size; from += ADDED_TOGETHER) {
    if (from % PROGRESS_ELEMENTS === 0) console.error(`${type}: ${whole(from)} of ${whole(size)}`)
    const length = Math.min(ADDED_TOGETHER, size - from)
    const numbers = Array.from({ length }, (_, i) => from + i)
    await TYPES[type].add(redis, key, numbers)
  }
  equal(await redis[TYPES[type].count](key), size)
}

module.exports = { measureCommands }
