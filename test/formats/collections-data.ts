/** The collections of the fixture `collections-1`, and the commands that read them. */

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i)
const item = (i: number) => `item ${i} `.padEnd(40, '.')

type Command = readonly (string | number)[]

/** Each collection becomes large, and then has removals, so that its summary is in use. */
export const WRITES: readonly Command[] = [
  ['HSET', 'hash', ...numbers(300).flatMap((i) => [item(i), i]), 'long'.repeat(300), 'name'],
  ['HDEL', 'hash', item(1)],
  ['SADD', 'set', ...numbers(300).map(item)],
  ['SREM', 'set', item(1)],
  ['RPUSH', 'list', ...numbers(300).map(item)],
  ...numbers(20).map((i) => ['LINSERT', 'list', 'BEFORE', item(10 * i + 5), `inserted ${i}`]),
  ['LTRIM', 'list', 3, -3],
  ['ZADD', 'ranks', ...numbers(300).flatMap((i) => [i / 4, item(i)])],
  ['ZADD', 'ranks', 1_000, item(2)],
  ['ZREM', 'ranks', item(1)],
  ...numbers(350).map((i) => ['XADD', 'stream', `${i + 1}-0`, 'text', item(i)]),
  ['XGROUP', 'CREATE', 'stream', 'group', 0],
  ['XREADGROUP', 'GROUP', 'group', 'first', 'COUNT', 40, 'STREAMS', 'stream', '>'],
  ['XACK', 'stream', 'group', '1-0'],
  ['XDEL', 'stream', '50-0'],
]

export const READS: readonly Command[] = [
  ['HGETALL', 'hash'],
  ['SMEMBERS', 'set'],
  ['LRANGE', 'list', 0, -1],
  ['ZRANGE', 'ranks', 0, -1, 'WITHSCORES'],
  ['ZRANK', 'ranks', item(200)],
  ['XRANGE', 'stream', '-', '+'],
  ['XPENDING', 'stream', 'group'],
]
