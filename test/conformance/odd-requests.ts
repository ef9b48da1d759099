import type { KeyedRandom } from '@cassiopeia/env'

/** Requests that are wrong, or odd, in as many ways as fit, for all commands that answer like Redis. */

const NO_TIMES =
  '0 -1 x 1.5 01 -0 +5 1e3 9223372036854775808 -9223372036854775808 -9223372036854775809 99999999999999999999'
const NUMBERS =
  '0 1 2 3 5 100 -1 -2 -3 -6 -100 x 1.5 9223372036854775807 -9223372036854775808 99999999999999999999'

const WORDS: Readonly<Record<string, readonly string[]>> = {
  key: 'k1 k1 k2 k2 k3 key:4 KEY'.split(' '),
  value: ['', 'v', 'hello', 'a b', '\r\n', '\0\x01', 'ünï', '12', 'x'.repeat(100)],
  // Not soon over, or it would matter how fast both are; not after the year 10889, which is where ours end.
  ex: `${NO_TIMES} 100 5000 99999999 9223372036854775807 9223372036854775 -9223372036854775`.split(
    ' ',
  ),
  px: `${NO_TIMES} 100000 99999999 9223372036854775807 -9223372036854775807`.split(' '),
  exat: `${NO_TIMES} 1 33177117420 9223372036854776 -9223372036854776`.split(' '),
  pxat: `${NO_TIMES} 1 33177117420123`.split(' '),
  number: NUMBERS.split(' '),
  set: 'GET get KEEPTTL keepttl PERSIST FOO EX PX EXAT PXAT'.split(' '),
  condition: 'NX XX GT LT nx gt FOO'.split(' '),
  pattern: [
    '*',
    'k*',
    'k?',
    '[k-z]1',
    '[^k]*',
    '\\k1',
    'k[1-2',
    '**',
    '',
    'key:[0-9]',
    'K*',
    'k\\',
  ],
  type: 'string STRING list foo'.split(' '),
  filter: 'TYPE ID type FOO normal pubsub master foo 1 x 999999999'.split(' '),
  option: 'SAMPLES samples FOO'.split(' '),
  hello: '2 3 4 x 0 -2 99999999999999999999'.split(' '),
  user: 'default admin x'.split(' '),
  name: ['me', 'you', 'a b', 'x\n', '\x7f', 'a-b'],
  score: '0 1 2.5 -3 inf -inf +inf (1 (2 nan x 1e3 .5 100'.split(' '),
  lex: '- + [a [b (b [ ( a x'.split(' '),
  member: 'a a b b c é'.split(' '),
  side: 'left RIGHT up'.split(' '),
  zset: 'NX XX GT LT CH INCR FOO'.split(' '),
  range: 'BYSCORE BYLEX REV WITHSCORES LIMIT FOO'.split(' '),
  id: '0 1 1-1 1-2 2 2-0 5 x - + $ 99999999999999999999'.split(' '),
  offset: '0 1 7 8 17 100 -1 x 4294967296 #0 #2 #-1'.split(' '),
  bit: '0 1 0 1 2 -1 x'.split(' '),
  unit: 'BIT bit BYTE byte FOO'.split(' '),
  bitop: 'and OR xor NOT foo'.split(' '),
  width: 'u8 i8 u1 i5 u63 i64 u64 i65 i0 u07 x'.split(' '),
  overflow: 'wrap SAT FAIL foo'.split(' '),
  count: '0 1 1 2 2 2 3 -1 x 99999999999999999999'.split(' '),
  where: 'MIN max MAX left foo'.split(' '),
  aggregate: 'SUM min MAX foo'.split(' '),
  weight: '1 2 0.5 -1 0 inf -inf nan x 1e400 1e-400'.split(' '),
  by: 'k* * nosort # h*->a h*->b k*-> key:* x*'.split(' '),
  command: 'get GET mset set foo ping del'.split(' '),
}

/**
 * One line each: literal words, names of lists in angle brackets, parts that may be there or not in square
 * ones, which come up to three times when a star follows. All scores in z2 are equal, because Redis
 * leaves ranges by name unspecified otherwise.
 */
const FORMS = `
  get <key>|set <key> <value>|set <key> <value> [<set>]*|set <key> <value> ex <ex> [<set>]*
  set <key> <value> px <px> [px <px>] [<set>]|set <key> <value> [GET] exat <exat> [exat <exat>]
  set <key> <value> [<set>] pxat <pxat>|setex <key> <ex> <value>|psetex <key> <px> <value>
  getset <key> <value>|getdel <key>|getex <key> [<set>]*|getex <key> ex <ex> [ex <ex>] [<set>]
  getex <key> px <px> [px <px>]|getex <key> exat <exat>|getex <key> pxat <pxat>|getex <key> persist
  strlen <key>|getrange <key> <number> <number>|substr <key> <number> <number>
  mget <key> [<key>]*|mset <key> <value> [<key> <value>]*|mset <key> <value> <key>
  del <key> [<key>]*|unlink <key> [<key>]*|exists <key> [<key>]*|touch <key> [<key>]*|type <key>
  expire <key> <ex> [<condition>]*|pexpire <key> <px> [<condition>]*|expireat <key> <exat> [<condition>]*
  pexpireat <key> <pxat> [<condition>]*|persist <key>|ttl <key>|pttl <key>|expiretime <key>|pexpiretime <key>
  keys <pattern>|scan 0 count 1000 [match <pattern>] [type <type>]|scan 0 count 1000 x
  scan 0 count 0|scan x [<set>]*|ping [<value>]*|echo <value>
  client getname|client setname <name>|client id <value>|client list <filter> [<filter>]*|client foo
  memory usage <key> [<option> <number>]*|memory usage <key> <option>|memory foo|config get <name>
  hello <hello>|hello <hello> [setname <name>] [auth <user> <value>] [<set>]*|auth <value> [<value>]*
  auth <user> <value>|reset|unwatch|exec|exec <value>|discard|multi a b|watch|info <name>
  command getkeys <command> [<key>]*|command info foo|command docs foo|command foo|command count <value>
  command list filterby <option> <value>|time <value>|<value> <value> [<key>]*|flushdb|flushall [async]
  flushdb <option> [sync]|flushall sync
  set <key> <value> <condition> [<set>]*|setnx <key> <value>|incr <key>|decr <key>|incrby <key> <number>
  decrby <key> <number>|append <key> <value>|setrange <key> <number> <value>|incrbyfloat <key> <number>
  hset h1 <member> <value> [<member> <value>]*|hset <key> <member> <value>|hsetnx h1 <member> <value>
  hget h1 <member>|hget <key> <member>|hmget h1 <member> [<member>]*|hgetall h1|hdel h1 <member> [<member>]*
  hexists h1 <member>|hlen h1|hkeys h1|hvals h1|hstrlen h1 <member>|hincrby h1 <member> <number>|hscan h1 0
  hincrbyfloat h1 <member> <number>|hscan h1 0 match <pattern> count 1000|hscan h1 x|hrandfield none 0
  lpush l1 <member> [<member>]*|rpush l1 <member> [<member>]*|lpush <key> <member>|lpushx l1 <member>
  rpushx l2 <member>|lpop l1 [<number>]|rpop l1 [<number>]|lrange l1 <number> <number>|llen l1|lindex l1 <number>
  lset l1 <number> <member>|lrem l1 <number> <member>|ltrim l1 <number> <number>|linsert l1 before <member> x
  linsert l1 <side> <member> x|lpos l1 <member> [rank <number>] [count <number>] [maxlen <number>]
  lmove l1 l2 <side> <side>|lmove l1 l1 <side> <side>|rpoplpush l1 l2|rpoplpush l2 l1|lmove <key> l1 left left
  sadd s1 <member> [<member>]*|sadd s2 <member>|srem s1 <member> [<member>]*|smembers s1|sismember s1 <member>
  smismember s1 <member> [<member>]*|scard s1|sscan s1 0|sinter s1 s2|sunion s1 s2 s3|sdiff s1 s2|sadd <key> a
  srandmember none 0|spop none 0|spop none -1|sinter s1 <key>
  zadd z1 <score> <member> [<score> <member>]*|zadd z1 [<zset>]* <score> <member>|zincrby z1 <score> <member>
  zrem z1 <member> [<member>]*|zscore z1 <member>|zmscore z1 <member> [<member>]*|zcard z1|zrank z1 <member>
  zrevrank z1 <member>|zcount z1 <score> <score>|zlexcount z2 <lex> <lex>|zpopmin z1 [<number>]|zpopmax z1 [<number>]
  zrange z1 <number> <number> [<range>]*|zrange z1 <score> <score> byscore [<range>]*|zadd z2 0 <member> 0 <member>
  zrange z1 <score> <score> byscore limit <number> <number> [withscores]|zrange z2 <lex> <lex> bylex [rev]
  zrangebyscore z1 <score> <score> [withscores] [limit <number> <number>]|zrevrange z1 <number> <number> [withscores]
  zrevrangebyscore z1 <score> <score> [<range>]*|zrangebylex z2 <lex> <lex>|zrevrangebylex z2 <lex> <lex>
  zremrangebyrank z1 <number> <number>|zremrangebyscore z1 <score> <score>|zremrangebylex z2 <lex> <lex>
  xadd x1 <id> <member> <value>|xadd x1 [nomkstream] maxlen <number> <id> <member> <value>|xlen x1|xdel x1 <id>
  xrange x1 <id> <id> [count <number>]|xrevrange x1 <id> <id> [count <number>]|xtrim x1 maxlen <number>
  xread count <number> streams x1 <id>|xread streams x1 x2 <id> <id>|xread streams x1|xadd <key> <id> a
  msetnx <key> <value> [<key> <value>]*|rename <key> <key>|renamenx <key> <key>|copy <key> <key> [replace]|smove s1 s2 <member>
  sinterstore s3 s1 s2|sunionstore s3 s1 s2|sdiffstore s3 s1 s2|sinterstore s3 <key>
  multi|exec|discard|watch <key>|eval <number> 0|eval <number> <number> <key>|evalsha <value> 0|script exists <value>
  getbit <key> <offset>|setbit <key> <offset> <bit>|bitcount <key> [<number> <number>] [<unit>]
  bitpos <key> <bit> [<number>] [<number>] [<unit>]|bitop <bitop> <key> <key> [<key>]*|bitop <bitop> <key> l1
  bitfield <key> [get <width> <offset>] [overflow <overflow>] [set <width> <offset> <number>] [incrby <width> <offset> <number>]*
  bitfield_ro <key> [get <width> <offset>]*|bitfield_ro <key> set u8 0 1|bitfield l1 get u8 0
  lmpop <count> l1 l2 <side> [count <count>]|lmpop <count> <key> l1 left|blmpop 0.01 <count> l1 l2 <side> [count <count>]
  zmpop <count> z1 z2 <where> [count <count>]|bzmpop 0.01 <count> z1 z2 <where> [count <count>]
  zunion <count> z1 z2 [weights <weight> <weight>] [aggregate <aggregate>] [withscores]|zinter <count> z1 z2 [withscores]
  zinter <count> z1 s1 [weights <weight> <weight>] [aggregate <aggregate>] [withscores]|zdiff <count> z1 z2 [withscores]
  zunionstore z3 <count> z1 z2 [weights <weight> <weight>] [aggregate <aggregate>] [withscores]|zinterstore z3 <count> z1 z2
  zdiffstore z3 <count> z1 s1|zdiffstore z3 <count> z1 <key>|zintercard <count> z1 s1 [limit <number>]*|zrange z3 0 -1 withscores
  zrangestore z3 z1 <number> <number> [<range>]*|zrangestore z3 z1 <score> <score> byscore [limit <number> <number>]
  sintercard <count> s1 s2 [limit <number>]*|zadd z1 <weight> <member>
  sort l1 [alpha] [desc] [limit <number> <number>]|sort z1 [alpha] [desc] [get <by>]* [get #]|sort <key> [store l2]
  sort l1 [by <by>] [alpha] [desc] [limit <number> <number>] [get <by>] [store l3]|sort_ro l1 alpha [store l3]|lrange l3 0 -1
  object <option> <key>|object freq <key>|object encoding none|function flush [<option>]|function foo
  command getkeys zunion <count> a b|command getkeys lmpop <count> a b left
  script foo|publish <member> <value>|pubsub channels|pubsub numpat|pubsub foo
`
  .split(/[|\n]/)
  .map((form) => form.trim())
  .filter((form) => form !== '')

/** The next request. One in ten has a word too few or too many. */
export function oddRequest(random: KeyedRandom): string[] {
  const pick = <Item>(items: readonly Item[]): Item => items[random.below(items.length)]!
  const form = pick(FORMS).replace(/\[([^\]]*)\](\*?)/g, (_whole, part: string, star: string) =>
    `${part} `.repeat(random.below(star === '*' ? 4 : 2)),
  )
  const words = form
    .split(' ')
    .filter((word) => word !== '')
    .map((word) => (word.startsWith('<') ? pick(WORDS[word.slice(1, -1)]!) : word))
  if (random.chance(0.05)) words.push(pick(WORDS.name!))
  if (random.chance(0.05) && words.length > 1) words.pop()
  return words
}
