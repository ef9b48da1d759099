/** The commands that are compared, and one run of one of them. */
const { threadMicros } = require('../../common/cpu-time')
const { CONNECTIONS, repeatCommand } = require('../../requests/compare/redis-benchmark')
const { respRequest } = require('../../peers/launch')

const VALUE = 'v'.repeat(100)
/** redis-benchmark replaces this word by a random number below `KEYS`. */
const RANDOM = '__rand_int__'
const KEYS = 100_000
const KEY = `key:${RANDOM}`
/** A collection grows by this many elements in the shortest run, or begins with them. */
const ELEMENTS = 2_000
const PUSHED_TOGETHER = 500

/** @param requests How many are sent without a pipeline, and with one. */
const onKeys = (title, requests, ...words) => ({ title, requests, words })

function onCollection(name, ...args) {
  const prepare = (port) => respRequest(port, 'DEL', name)
  return { title: name, requests: [ELEMENTS, ELEMENTS], words: [name, name, ...args], prepare }
}

function onFullList(name, ...args) {
  const row = onCollection(name, ...args)
  const prepare = async (port, elements) => {
    await row.prepare(port)
    for (let length = 0; length < elements; length += PUSHED_TOGETHER) {
      await respRequest(port, 'RPUSH', name, ...new Array(PUSHED_TOGETHER).fill(VALUE))
    }
  }
  return { ...row, prepare }
}

const ROWS = {
  set: onKeys('SET', [8_000, 80_000], 'SET', KEY, VALUE),
  get: onKeys('GET', [8_000, 80_000], 'GET', KEY),
  'set-ex': onKeys('SET … EX', [4_000, 16_000], 'SET', KEY, VALUE, 'EX', '600'),
  mset: onKeys('MSET of 10', [2_000, 2_400], 'MSET', ...new Array(10).fill([KEY, VALUE]).flat()),
  incr: onKeys('INCR', [4_000, 8_000], 'INCR', `counter:${RANDOM}`),
  lpush: onCollection('LPUSH', VALUE),
  lpop: onFullList('LPOP'),
  lrange: { ...onFullList('LRANGE', '0', '99'), title: 'LRANGE of 100' },
  sadd: onCollection('SADD', `member:${RANDOM}`),
  hset: onCollection('HSET', `field:${RANDOM}`, VALUE),
  zadd: onCollection('ZADD', RANDOM, `member:${RANDOM}`),
  xadd: onCollection('XADD', '*', 'field', VALUE),
}

/** @returns requests a second, and the server's processor time for each. */
async function measure({ addresses: [address], pids }, row, depth, times) {
  // redis-benchmark sends whole pipelines on all connections, however few requests it should send.
  const wave = CONNECTIONS * depth
  const wanted = times * row.requests[depth === 1 ? 0 : 1]
  const operations = Math.max(1, Math.floor(wanted / wave)) * wave
  await row.prepare?.(Number(address.split(':')[1]), Math.max(operations, times > 0 ? ELEMENTS : 0))
  const fromMicros = threadMicros(pids)
  const { rate } = await repeatCommand({ address, words: row.words, depth, keys: KEYS, operations })
  return { rate, micros: (threadMicros(pids) - fromMicros) / operations }
}

module.exports = { measure, ROWS }
