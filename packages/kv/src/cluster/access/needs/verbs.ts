import type { Need } from './need'

/**
 * The permission that each command of `cassio` and of its shell needs. Nodes enforce these needs
 * through the calls that each command makes. Commands marked 'anyone' contact no node.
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
  // Needs 'read' for each table, and 'update' for the rows that it changes. With --schema it needs
  // 'update' for the key sql/.schema.
  sql: 'read',
  // Each statement needs what it needs from a driver.
  cql: 'login',
  // With --prefix it needs 'read' for all keys with that prefix.
  export: 'read-all',
  // With --verify it needs 'read' instead. From Cassandra it needs the grants of tables.
  import: 'write',
  backup: 'backup',
  // This command reads only the bucket.
  backups: 'anyone',
  // With --prefix: 'update' for those keys. With --to: no permission. To restore users: 'root'.
  restore: 'write-all',
  put: 'write-files',
  fetch: 'read-files',
  // With --delete or --load it needs 'write-files'.
  files: 'read-files',
  // Needs 'update' for all keys with the prefix.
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
  // The list omits a lease unless the user may write its name and all of its keys.
  leases: 'login',
  // With --probe it also needs 'write', to store the results of its probes.
  render: 'read',
  where: 'login',
  explain: 'read',
  status: 'metrics',
  'hot-keys': 'metrics',
  // Listing the members needs only 'metrics'.
  members: 'members',
  // Showing or using a keyspace needs only 'login'.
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
  // A token for another user needs 'users'. Without --user it is computed from the secret.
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
  // A node proves the secret to the other nodes, and so acts as the root user.
  node: 'root',
  // This command opens the files of a stopped node.
  salvage: 'anyone',
  cluster: 'anyone',
  'cluster start': 'root',
  'cluster add': 'root',
  'cluster remove': 'root',
  'cluster replace': 'root',
  'cluster status': 'metrics',
  // This command only sends signals to processes.
  'cluster stop': 'anyone',
  // It also needs 'metrics'.
  scaler: 'members',
  // It writes keys below services/NAME/. With --maintenance, it writes below maintenance/NAME/.
  service: 'write',
  services: 'read',
  hosts: 'read',
  // It writes its host and services, and reads services/, hosts/ and the prefixes of --mirror.
  agent: 'write',
  // This command asks the agent, not a node.
  'agent status': 'anyone',
  shell: 'login',
  consistency: 'anyone',
  timing: 'anyone',
  help: 'anyone',
  clear: 'anyone',
  quit: 'anyone',
  exit: 'anyone',
}
