/**
 * Maps our commands to their names in redis-cli, cqlsh, etcdctl and Unix. When a user types such a
 * foreign name, the shell suggests our command. The usual hint, by similar spelling, would suggest
 * a command that does something else.
 */
const FOREIGN_WORDS: Readonly<Record<string, readonly string[]>> = Object.freeze({
  'cql "STATEMENT" or sql "STATEMENT"': ['select', 'insert', 'update'],
  'cql "STATEMENT"': ['create', 'alter', 'drop', 'truncate', 'describe', 'desc'],
  'items KEY': ['hget', 'hmget', 'hgetall', 'hscan', 'lrange', 'smembers', 'zrange', 'xrange'],
  // `set` and `del` would replace or delete the whole collection.
  'items KEY, which only reads; change items with the SDK or a Redis client': [
    ...['hset', 'hmset', 'hsetnx', 'hincrby', 'hdel', 'lset', 'lpush', 'rpush', 'lpop', 'rpop'],
    ...['lrem', 'sadd', 'srem', 'spop', 'zadd', 'zrem', 'xadd', 'xdel'],
  ],
  'incr KEY -1': ['decr'],
  'set KEY VALUE --if-absent': ['setnx'],
  'set KEY VALUE --ttl 60s': ['setex', 'psetex'],
  'get KEY': ['cat'],
  'touch KEY 60s': ['pexpire', 'expireat'],
  'touch KEY never': ['persist'],
  'del KEY': ['unlink', 'rm', 'remove'],
  'scan PREFIX --keys': ['keys', 'ls', 'list', 'dbsize'],
  'delete-all': ['flushall', 'flushdb'],
  'keyspace NAME': ['use'],
  status: ['ping', 'info', 'endpoint'],
  members: ['member', 'nodes', 'peers'],
  'members --drain HOST:PORT': ['decommission'],
  'members --remove HOST:PORT': ['removenode', 'assassinate'],
  'users, grant and revoke': ['acl', 'user', 'role'],
  'the options --user and --password-file': ['auth', 'login'],
  'put FILE': ['upload'],
  'fetch KEY --output PATH': ['download'],
  help: ['?', '\\?', '\\h'],
  quit: ['\\q', 'q', 'bye', 'logout'],
})

/** Returns our equivalent of another tool's command, or undefined for an unknown word. */
export function foreignWord(name: string): string | undefined {
  const word = name.toLowerCase()
  return Object.keys(FOREIGN_WORDS).find((ours) => FOREIGN_WORDS[ours]!.includes(word))
}
