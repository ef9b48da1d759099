import { type ConsistencyCode, ConsistencyLevel, consistencyName } from '@cassiopeia/protocol'
import { ClientAccess } from '../admin/access'
import {
  checkNames,
  type DeletePrefixOptions,
  levelOf,
  OptionNames,
  progressOf,
} from '../call-options'
import { type ClientCore, scanCallerOf } from '../client-core'
import { type DeletionReport, deleteKeys } from './batch'
import { checkDeletable, deletionLevel } from './deletable'
import { beginScan, readKey } from './scan'
import { tombstoneCell } from './values'

/** Scans for the keys that begin with `prefix`, which may be empty, and deletes each. */
export function deleteByPrefix(
  core: ClientCore,
  prefix: Buffer,
  options: DeletePrefixOptions,
): Promise<DeletionReport> {
  return core.session.calls.run('write', () => scanAndDelete(core, prefix, options))
}

async function scanAndDelete(
  core: ClientCore,
  prefix: Buffer,
  options: DeletePrefixOptions,
): Promise<DeletionReport> {
  checkNames(options, OptionNames.deletePrefix)
  const onProgress = progressOf(options)
  const caller = core.session.calls.admit(core.caller.pinned())
  const terms = { ttlMs: undefined, stamp: undefined }
  const remove = (key: Buffer) => caller.write(key, tombstoneCell(key, terms), calls)
  const traced = caller.tracing?.bind(remove) ?? remove
  const del = (key: Buffer) => core.session.deletes.run(() => traced(key))
  const keyspace = await caller.findKeyspace(options)
  const { id, level = 'QUORUM' } = keyspace
  const { timeoutMs, signal } = options
  const fallback = core.settings.writeLevel || ConsistencyLevel[level]
  const asked = levelOf(options, fallback) as ConsistencyCode
  const consistency = consistencyName(deletionLevel(asked, keyspace))
  const calls = { timeoutMs, signal, consistency }
  const keyOf = (cells: Buffer, at: number) => readKey(cells, at, 'buffer') as Buffer
  const keysOf = (prefix: Buffer) =>
    beginScan(scanCallerOf(caller), { ...calls, prefix }, true, keyOf)
  if (core.session.mayBeUser) {
    const whoami = await new ClientAccess(core.session.calls.admit(caller.root)).whoami({
      timeoutMs,
      signal,
    })
    await checkDeletable(whoami, prefix, keysOf, id)
  }
  return deleteKeys(keysOf(prefix), core.windowSize, del, onProgress)
}
