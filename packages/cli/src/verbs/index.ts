import { grant, revoke, tls, token, users, whoami } from './access'
import { backup, backups } from './backup-verbs'
import { deleteAll, deletePrefix } from './delete-all'
import { logLevel, profile } from './diagnostics'
import { explain } from './explain'
import { exportVerb } from './export'
import { fetchVerb, files, put } from './files'
import { exists, get, mget, ttl } from './get'
import { lead, leader, lock, once, semaphore } from './hold'
import { hotKeys } from './hot-keys'
import { importVerb } from './import'
import { incr } from './incr'
import { items } from './items'
import { keyspace, keyspaces } from './keyspaces'
import { leases } from './leases'
import { barrier, event, gate, workers } from './meet'
import { members } from './members'
import { repair } from './repair'
import { restore } from './restore'
import { scan } from './scan'
import { del, mset, set } from './set'
import { sql } from './sql'
import { status } from './status'
import { touch } from './touch'
import type { Verb } from './verb'
import { watch } from './watch'
import { where } from './where'

/** All verbs, in the order of the help texts. */
export const VERBS: readonly Verb[] = Object.freeze([
  set,
  get,
  del,
  mset,
  mget,
  exists,
  ttl,
  touch,
  incr,
  items,
  scan,
  watch,
  sql,
  exportVerb,
  importVerb,
  backup,
  backups,
  restore,
  put,
  fetchVerb,
  files,
  deletePrefix,
  deleteAll,
  lock,
  semaphore,
  lead,
  leader,
  once,
  gate,
  event,
  barrier,
  workers,
  leases,
  where,
  explain,
  status,
  hotKeys,
  members,
  keyspace,
  keyspaces,
  repair,
  logLevel,
  profile,
  whoami,
  users,
  grant,
  revoke,
  token,
  tls,
])

export function findVerb(name: string): Verb | undefined {
  return VERBS.find((verb) => verb.name === name || verb.alias === name)
}
