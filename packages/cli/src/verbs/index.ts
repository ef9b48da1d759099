import { backup, backups } from './backup/backup-verbs'
import { restore } from './backup/restore'
import { grant, revoke, tls, token, users, whoami } from './cluster/access'
import { logLevel, profile } from './cluster/diagnostics'
import { hotKeys } from './cluster/hot-keys'
import { keyspace, keyspaces } from './cluster/keyspaces'
import { members } from './cluster/members'
import { repair } from './cluster/repair'
import { status } from './cluster/status'
import { lead, leader, lock, once, semaphore } from './coordination/hold'
import { leases } from './coordination/leases'
import { barrier, event, gate, workers } from './coordination/meet'
import { cql } from './cql'
import { deleteAll, deletePrefix } from './keys/delete-all'
import { explain } from './keys/explain'
import { exists, get, mget, ttl } from './keys/get'
import { incr } from './keys/incr'
import { items } from './keys/items'
import { scan } from './keys/scan'
import { del, mset, set } from './keys/set'
import { touch } from './keys/touch'
import { watch } from './keys/watch'
import { where } from './keys/where'
import { sql } from './sql'
import { exportVerb } from './transfer/export-verb'
import { fetchVerb, files, put } from './transfer/file-verbs'
import { importVerb } from './transfer/import-verb'
import type { Verb } from './verb'

/**
 * All verbs (commands that send requests to a cluster), as the help groups and orders them.
 * `verb.ts` defines what a verb is, and `run.ts` runs one. Each subfolder has the verbs of a
 * subject.
 */
export const VERB_GROUPS = Object.freeze({
  Keys: [set, get, del, mset, mget, exists, ttl, touch, incr, items, scan, watch],
  'Replicas and the cluster': [where, explain, status, members, repair, hotKeys, logLevel, profile],
  'Keyspaces and tables': [keyspace, keyspaces, deletePrefix, deleteAll, cql, sql],
  'Backups and exports': [backup, backups, restore, exportVerb, importVerb],
  Files: [put, fetchVerb, files],
  'Locks and coordination': [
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
  ],
  Security: [whoami, users, grant, revoke, token, tls],
})

export const VERBS: readonly Verb[] = Object.freeze(Object.values(VERB_GROUPS).flat())

export function findVerb(name: string): Verb | undefined {
  return VERBS.find((verb) => verb.name === name || verb.alias === name)
}
