import type { ControlMethod } from '@cassiopeia/protocol'
import type { Need } from './need'

/**
 * The requests of the native protocol: GET, PUT and the control calls. Those with 'peer' are served
 * only to nodes, which prove the secret.
 */
export const CALL_NEEDS: Readonly<Record<ControlMethod | 'get' | 'put', Need | 'peer'>> = {
  get: 'read',
  put: 'write',
  touch: 'write',
  stage: 'write',
  explain: 'read',
  items: 'read',
  // Its command 'get' needs only 'read'. Others may answer with the value that they found.
  serial: 'update',
  // Keys that it only reads need 'read', keys that it only writes need 'write'.
  transaction: 'update',
  scan: 'read',
  'scan-by-key': 'read',
  watch: 'read',
  'watch-hurry': 'login',
  // These need 'write' for the lease's name and keys, which `leases/lease-checks.ts` checks.
  'lease-take': 'login',
  'lease-beat': 'login',
  'lease-write': 'login',
  'lease-release': 'login',
  leases: 'login',
  // These need 'read' for each table that they read, and 'update' for each row that they change.
  'sql-query': 'login',
  'sql-write': 'login',
  'sql-subscribe': 'login',
  'sql-changes': 'login',
  'sql-unsubscribe': 'login',
  // These two show only the tables that the caller may read.
  'sql-schema': 'login',
  'sql-state': 'login',
  // These two need 'update' for the key sql/.schema.
  'sql-plan-schema': 'login',
  'sql-apply-schema': 'login',
  // To move the stamps ahead, it needs root.
  'pass-time': 'login',
  map: 'login',
  whoami: 'login',
  // Tokens of others need 'users'.
  token: 'login',
  status: 'metrics',
  traffic: 'metrics',
  'hot-keys': 'metrics',
  // To see the progress of these two needs only 'metrics'.
  repair: 'members',
  members: 'members',
  'log-level': 'members',
  profile: 'members',
  'backup-report': 'root',
  'restore-report': 'write-all',
  users: 'users',
  refusals: 'users',
  // The TLS mode needs 'members' instead. Users may revoke their own tokens.
  access: 'users',
  // The answer is the whole cluster map, with the hashes of passwords.
  join: 'root',
  'has-map': 'peer',
  page: 'peer',
  'page-by-key': 'peer',
  vote: 'peer',
  'feature-level': 'peer',
  states: 'peer',
  'move-report': 'peer',
  'move-damage': 'peer',
  'move-fences': 'peer',
  publish: 'peer',
  subscribers: 'peer',
  subscribed: 'peer',
  resp: 'peer',
  changes: 'peer',
  poll: 'peer',
  'serial-prepare': 'peer',
  'serial-accept': 'peer',
  'serial-accept-change': 'peer',
  'serial-look': 'peer',
  'serial-many': 'peer',
  'sweep-keys': 'peer',
  'knows-ca': 'peer',
  'repair-begin': 'peer',
  'repair-digests': 'peer',
  'repair-leaves': 'peer',
  'repair-list': 'peer',
  'repair-fetch': 'peer',
  'repair-apply': 'peer',
  'repair-prepare': 'peer',
  'repair-commit': 'peer',
  'repair-mark': 'peer',
  'repair-promises': 'peer',
  'repair-promise': 'peer',
  'repair-sums': 'peer',
  'repair-page': 'peer',
  'repair-restore': 'peer',
}
