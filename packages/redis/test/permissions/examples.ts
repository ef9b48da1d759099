import type { Answer } from '../reply-parser'
import type { Caller } from './support'

export const STORED = 'classified'
export const CALL = 'return redis.call(unpack(ARGV))'

/**
 * A request for each command on keys. A word that begins with `$` is a key, and its letter is the
 * type that the command expects: string, hash, list, set (e), sorted set, stream (x).
 */
export const ON_KEYS: readonly (readonly string[])[] = `
  exists $s $h; touch $s $h; type $s; ttl $s; pttl $s; expiretime $s; pexpiretime $s; watch $s $h
  cassio.explain $s; cassio.where $s; del $s $h; unlink $s $h; expire $s 900; pexpire $s 900000
  expireat $s 9000000000; pexpireat $s 9000000000000; persist $s; rename $s $s2; renamenx $s $s2
  move $s 0
  copy $s $s2 REPLACE; sort $l ALPHA; sort $l ALPHA STORE $l2; sort_ro $l ALPHA
  sort $l BY $s* ALPHA; sort_ro $l ALPHA GET $s*; sort $l ALPHA GET # GET $h*->f STORE $l2
  memory usage $s; object encoding $s; object freq $s; object idletime $s; object refcount $s
  eval return(1) 2 $s $h; eval_ro return(1) 1 $s; evalsha 0 1 $s; evalsha_ro 0 1 $s
  get $s; mget $s $s2; getrange $s 0 -1; substr $s 0 -1; strlen $s; getbit $s 1; bitcount $s
  bitpos $s 1; bitfield_ro $s GET u8 0; set $s v; set $s v GET; set $s v IFEQ w; setex $s 900 v
  psetex $s 900000 v; setnx $s v; mset $s v $s2 v; msetnx $s v $s2 v; append $s v; setrange $s 0 v
  getset $s v; getdel $s; getex $s; incr $s; decr $s; incrby $s 1; decrby $s 1; incrbyfloat $s 1
  setbit $s 1 1; bitfield $s SET u8 0 1; bitop OR $s2 $s $s3
  hget $h f; hmget $h f; hgetall $h; hexists $h f; hlen $h; hkeys $h; hvals $h; hstrlen $h f
  hrandfield $h; hscan $h 0; hset $h f v; hmset $h f v; hsetnx $h g v; hdel $h f; hincrby $h n 1
  hincrbyfloat $h n 1
  lrange $l 0 -1; llen $l; lindex $l 0; lpos $l v; lpush $l v; rpush $l v; lpushx $l v; rpushx $l v
  lset $l 0 v; lrem $l 0 v; ltrim $l 1 0; linsert $l BEFORE v w; lpop $l; rpop $l
  lmpop 2 $l $l2 LEFT; blpop $l $l2 0.01; brpop $l $l2 0.01; blmpop 0.01 2 $l $l2 LEFT
  lmove $l $l2 LEFT LEFT; rpoplpush $l $l2; blmove $l $l2 LEFT LEFT 0.01; brpoplpush $l $l2 0.01
  smembers $e; sismember $e v; smismember $e v; scard $e; srandmember $e; sscan $e 0; sinter $e $e2
  sintercard 2 $e $e2; sunion $e $e2; sdiff $e $e2; sadd $e v; srem $e v; spop $e; smove $e $e2 v
  sinterstore $e2 $e $e3; sunionstore $e2 $e $e3; sdiffstore $e2 $e $e3
  zscore $z v; zmscore $z v; zcard $z; zrank $z v; zrevrank $z v; zcount $z 0 9; zlexcount $z - +
  zscan $z 0; zrange $z 0 -1; zrevrange $z 0 -1; zrangebyscore $z 0 9; zrevrangebyscore $z 9 0
  zrangebylex $z - +; zrevrangebylex $z + -; zrandmember $z; zunion 2 $z $z2; zinter 2 $z $z2
  zintercard 2 $z $z2; zdiff 2 $z $z2; zadd $z 1 v; zadd $z XX INCR 1 v; zrem $z v
  zremrangebyrank $z 0 0; zremrangebyscore $z 0 9; zremrangebylex $z - +; zincrby $z 1 v; zpopmin $z
  zpopmax $z; zmpop 2 $z $z2 MIN; bzpopmin $z $z2 0.01; bzpopmax $z $z2 0.01
  bzmpop 0.01 2 $z $z2 MIN; zrangestore $z2 $z 0 -1; zunionstore $z2 2 $z $z3
  zinterstore $z2 2 $z $z3; zdiffstore $z2 2 $z $z3
  xlen $x; xrange $x - +; xrevrange $x + -; xread COUNT 1 STREAMS $x $x2 0 0; xpending $x g
  xinfo stream $x; xinfo groups $x; xinfo consumers $x g; xadd $x * f v; xdel $x 1-1
  xtrim $x MAXLEN 0; xsetid $x 9-9; xack $x g 1-1; xgroup create $x h 0; xgroup setid $x g 0
  xgroup destroy $x g; xgroup createconsumer $x g d; xgroup delconsumer $x g c
  xreadgroup GROUP g c STREAMS $x $x2 0 0; xclaim $x g d 0 1-1; xautoclaim $x g d 0 0
`
  .trim()
  .split(/\s*[;\n]\s*/)
  .map((line) => line.split(' '))

/** @param prefixAt The prefix of the key that is the word with this index. */
export function withKeys(words: readonly string[], prefixAt: (at: number) => string): string[] {
  return words.map((word, at) => (word.startsWith('$') ? prefixAt(at) + word.slice(1) : word))
}

export function keyPositions(words: readonly string[]): number[] {
  return words.flatMap((word, at) => (word.startsWith('$') ? [at] : []))
}

/** Stores a value of each type. @param types The letters of the keys to store. */
export async function fill(root: Caller, prefix: string, types = 'shlezx'): Promise<void> {
  const lines = [
    ...[`SET $s ${STORED}`, `HSET $h f ${STORED}`, `RPUSH $l ${STORED} v`, `SADD $e ${STORED}`],
    ...[`ZADD $z 1 ${STORED}`, 'DEL $x $x2'],
    ...['$x', '$x2'].flatMap((key) => [
      `XADD ${key} 1-1 f ${STORED}`,
      `XGROUP CREATE ${key} g 0`,
      `XREADGROUP GROUP g c STREAMS ${key} >`,
    ]),
  ]
  const wanted = lines.filter((line) => types.includes(line[line.indexOf('$') + 1]!))
  for (const line of wanted) await root.ask(withKeys(line.split(' '), () => prefix))
}

/** Returns the replicas' cells of all keys with a prefix, with their stamps. */
export async function versionsOf(root: Caller, prefix: string): Promise<Answer[]> {
  const found: Answer[] = []
  for (const key of ((await root.ask(`KEYS ${prefix}*`)) as string[]).sort()) {
    const fields = (await root.ask(`CASSIO.EXPLAIN ${key}`)) as Answer[]
    found.push(key, fields.slice(fields.indexOf('votes')))
  }
  return found
}

/** Sends a request by itself, from a script, and in a transaction. */
export async function askInAllWays(user: Caller, words: readonly string[]): Promise<Answer[]> {
  const answers = [await user.ask(words), await user.ask(['EVAL', CALL, '0', ...words])]
  await user.ask('MULTI')
  return [...answers, await user.ask(words), await user.ask('EXEC')]
}
