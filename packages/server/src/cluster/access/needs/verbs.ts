import type { Need } from './need'

/**
 * The commands of `cassio` and the words of its shell. Nodes enforce these needs through the calls
 * that each one makes. Those with 'anyone' ask no node.
 */
export const VERB_NEEDS: Readonly<Record<string, Need>> = {
  set: 'write',
  get: 'read',
  del: 'write',
  mset: 'write',
  mget: 'read',
  exists: 'read',
  ttl: 'read',
  touch: 'write',
  incr: 'update',
  // These two leave out the keys that the user may not read.
  scan: 'read',
  items: 'read',
  watch: 'read',
  // It needs this on each table. Changed rows, and sql/.schema with --schema, need 'update'.
  sql: 'read',
  // With --prefix it needs 'read' for all keys with that prefix.
  export: 'read-all',
  // With --verify it needs 'read' instead.
  import: 'write',
  backup: 'backup',
  // It reads only the bucket.
  backups: 'anyone',
  // With --prefix it needs 'update' for those keys, and with --to nothing. Users need 'root'.
  restore: 'write-all',
  put: 'write-files',
  fetch: 'read-files',
  // With --delete or --load it needs 'write-files'.
  files: 'read-files',
  // It needs this for all keys with the prefix.
  'delete-prefix': 'update',
  'delete-all': 'write-all',
  lock: 'update',
  semaphore: 'update',
  lead: 'update',
  leader: 'read',
  once: 'update',
  gate: 'update',
  event: 'update',
  barrier: 'update',
  workers: 'update',
  // It leaves out the leases that have a name or a key which the user may not write.
  leases: 'login',
  // With --probe it also needs 'write', for its verdicts.
  render: 'read',
  where: 'login',
  explain: 'read',
  status: 'metrics',
  'hot-keys': 'metrics',
  // The list needs only 'metrics'.
  members: 'members',
  // To show or use one needs only 'login'.
  keyspace: 'members',
  keyspaces: 'login',
  repair: 'members',
  'log-level': 'members',
  'log-level debug': 'members',
  'log-level info': 'members',
  'log-level warn': 'members',
  'log-level error': 'members',
  'log-level reset': 'members',
  profile: 'members',
  whoami: 'login',
  users: 'users',
  'users add': 'users',
  'users remove': 'users',
  'users enable': 'users',
  'users disable': 'users',
  'users password': 'users',
  'users certificate': 'users',
  'users limit': 'users',
  'users refusals': 'users',
  grant: 'users',
  revoke: 'users',
  // Tokens of others need 'users'. Without --user it computes a token from the secret.
  token: 'login',
  'token narrow': 'anyone',
  'token show': 'anyone',
  // Users may revoke their own tokens.
  'token revoke': 'users',
  tls: 'metrics',
  'tls require': 'members',
  'tls optional': 'members',
  secret: 'anyone',
  cert: 'anyone',
  'cert ca': 'anyone',
  'cert create-ca': 'anyone',
  'cert create-node': 'anyone',
  'cert create-client': 'anyone',
  // A node proves the secret to the others.
  node: 'root',
  cluster: 'anyone',
  'cluster start': 'root',
  'cluster add': 'root',
  'cluster remove': 'root',
  'cluster status': 'metrics',
  // It sends signals to processes.
  'cluster stop': 'anyone',
  // It also needs 'metrics'.
  scaler: 'members',
  // It writes services/NAME/, or with --maintenance, maintenance/NAME/.
  service: 'write',
  services: 'read',
  hosts: 'read',
  // It writes its host and services, and reads services/, hosts/ and the prefixes of --mirror.
  agent: 'write',
  // It asks the agent.
  'agent status': 'anyone',
  shell: 'login',
  consistency: 'anyone',
  timing: 'anyone',
  help: 'anyone',
  clear: 'anyone',
  quit: 'anyone',
  exit: 'anyone',
}
