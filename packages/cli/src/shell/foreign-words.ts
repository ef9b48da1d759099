/**
 * Maps our commands to their names in redis-cli, cqlsh, etcdctl and Unix. When a user types such a
 * foreign name, the shell suggests our command. The usual hint, by similar spelling, would suggest
 * a command that does something else.
 */
const FOREIGN_WORDS: Readonly<Record<string, readonly string[]>> = Object.freeze({
  'set KEY VALUE': ['insert', 'update', 'hset'],
  'set KEY VALUE --ttl 60s': ['setex', 'psetex'],
  'get KEY, or scan PREFIX': ['select', 'hget', 'hgetall', 'cat'],
  'touch KEY 60s': ['pexpire', 'expireat'],
  'touch KEY never': ['persist'],
  'del KEY': ['unlink', 'rm', 'remove'],
  'scan PREFIX --keys': ['keys', 'ls', 'list', 'dbsize'],
  'delete-all': ['flushall', 'flushdb', 'truncate', 'drop'],
  'keyspace NAME': ['use'],
  status: ['ping', 'info', 'describe', 'desc', 'endpoint'],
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
