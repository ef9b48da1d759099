import {
  CassioError,
  cellKey,
  invalid,
  type SqlAccess,
  type TransactionParams,
  unpackCells,
  ValueKind,
} from '@cassiopeia/protocol'
import { requireAccess } from '../access'
import { prefixOf, SCHEMA_KEY, tableIn } from '../rows'
import type { Schema } from '../schema/schema'
import { NOTE_KEY as CHECKING_KEY } from '../unique/adding'
import { claimedOf } from '../unique/own-keys'
import { readSchema, type ViewOwner } from '../view/view'
import type { TouchedKey } from './transaction'

type Owner = Pick<ViewOwner, 'store' | 'limits' | 'openDatabase'>

const DELETES_PER_COMMIT = 256
/** Limits the scans of a dropped prefix, because other clients may keep writing its keys. */
const SCANS_MAX = 3
/**
 * Lists the prefixes of dropped tables until their keys are deleted. Without this note, the rows of
 * an interrupted drop would return with the next table of that name. Permissions for the schema's
 * key cover the note, and views ignore it.
 */
const NOTE_KEY = Buffer.from(`${SCHEMA_KEY}.dropping`)

/** The writes that store the note. They belong in the transaction that stores the schema. */
export function noteDrops(tables: readonly string[]): TransactionParams['writes'] {
  if (tables.length === 0) return []
  const bytes = Buffer.from(tables.map(prefixOf).join('\n'))
  return [{ key: NOTE_KEY, value: { kind: ValueKind.text, bytes, expiryMs: 0 } }]
}

/** Deletes the note of these tables. If that fails, a later change finds nothing left to delete. */
export async function forgetDrops(
  { store, limits }: Owner,
  tables: readonly string[],
  access: SqlAccess | undefined,
): Promise<void> {
  for (const { key, value: own } of noteDrops(tables)) {
    try {
      const { stamp, value } = await store.read(key, limits.timeoutMs)
      if (value?.bytes.equals(own!.bytes) !== true) return
      const reads = [{ key, stamp, isThere: true }]
      await store.commit({ reads, writes: [{ key, value: null }] }, limits.timeoutMs, access)
    } catch {}
  }
}

/**
 * Finishes the drops of an earlier schema change, if the caller has confirmed with `drop`.
 * @param reads The condition that the stored schema is still `old`. Nothing is deleted otherwise.
 * @throws CassioError CASSIO_INVALID if `next` declares such a table again, and `drop` is false.
 */
export async function finishDrops(
  { store, limits }: Owner,
  { old, next, drop }: { readonly old: Schema; readonly next: Schema; readonly drop: boolean },
  reads: TransactionParams['reads'],
  access: SqlAccess | undefined,
): Promise<void> {
  const { value } = await store.read(NOTE_KEY, limits.timeoutMs)
  if (value === undefined) return
  const noted = value.bytes.toString().split('\n').map(tableIn)
  const tables = noted.filter((name) => !old.tables.has(name))
  if (tables.length > 0 && !drop) {
    const name = tables.find((each) => next.tables.has(each))
    if (name === undefined) return
    const advice = 'Confirm with --drop (in the SDK: drop) to delete its remaining rows first.'
    throw invalid(`an earlier drop of ${name} is not finished`, advice)
  }
  const prefixes = tables.map(prefixOf)
  requireAccess(access, 'write', prefixes)
  const commit = (writes: TransactionParams['writes']) =>
    store.commit({ reads, writes }, limits.timeoutMs, access)
  for (const prefix of prefixes) {
    for await (const writes of deletesOf(store, prefix)) if (!(await commit(writes))) return
  }
  await commit([{ key: NOTE_KEY, value: null }])
}

/**
 * Deletes the keys of a dropped table or UNIQUE. Ignores the request's deadline.
 *
 * Each commit checks that the schema is unchanged. Another schema change may meanwhile declare the
 * same table or UNIQUE again, and the keys could then belong to new writes.
 *
 * @param dropped The name of the table or UNIQUE, for error messages.
 */
export async function deleteDropped(
  owner: Owner,
  prefix: string,
  dropped: string,
  access: SqlAccess | undefined,
): Promise<void> {
  const { store, limits } = owner
  const key = Buffer.from(SCHEMA_KEY)
  let advice = `Delete the keys that begin with ${prefix}.`
  const readCondition = async () => {
    const { stamp, value } = await store.read(key, limits.timeoutMs)
    if (!usesPrefix(readSchema(value, owner), prefix)) {
      return [{ key, stamp, isThere: value !== undefined }]
    }
    advice = 'Check the schema, and delete the rows that you do not want.'
    throw invalid('another change has declared it again')
  }
  try {
    let reads = await readCondition()
    for await (const writes of deletesOf(store, prefix)) {
      while (!(await store.commit({ reads, writes }, limits.timeoutMs, access))) {
        reads = await readCondition()
      }
    }
  } catch (cause) {
    const { code = 'CASSIO_INTERNAL', message } = cause as CassioError
    const text = `the schema is applied, but keys of the dropped ${dropped} remain: ${message}`
    throw new CassioError(code, text, { advice, applied: 'unknown' }, { cause })
  }
}

/**
 * Deletes the keys that a write has committed after the last scan of their table's drop. Otherwise
 * they would return with the next table of that name. Errors are ignored: the write has succeeded.
 * @param keys The write's keys in tables that its view no longer has.
 */
export async function deleteLateKeys(
  owner: Owner,
  keys: readonly TouchedKey[],
  access: SqlAccess | undefined,
): Promise<void> {
  const { store, limits } = owner
  const key = Buffer.from(SCHEMA_KEY)
  try {
    const { stamp, value } = await store.read(key, limits.timeoutMs)
    const checking = await store.read(CHECKING_KEY, limits.timeoutMs)
    // While a new UNIQUE is checked, the old schema may still return with its tables.
    if (value === undefined || checking.value !== undefined) return
    const { tables } = readSchema(value, owner)
    const late = keys.filter(({ table, isThere }) => !isThere && !tables.has(table.name))
    const reads = [{ key, stamp, isThere: true }]
    while (late.length > 0) {
      const some = late.splice(0, DELETES_PER_COMMIT)
      const writes = some.map(({ name }) => ({ key: Buffer.from(name), value: null }))
      await store.commit({ reads, writes }, limits.timeoutMs, access)
    }
  } catch {}
}

/**
 * Yields the deletes of all keys with a prefix, as many at a time as one commit takes. Scans again
 * until it finds none, because writes that began with the old schema may commit behind a scan.
 */
async function* deletesOf(store: Owner['store'], prefix: string) {
  const { reads } = store.source(Buffer.from(prefix))
  for (let scans = 0, isEmpty = false; !isEmpty && scans < SCANS_MAX; scans += 1) {
    isEmpty = true
    for await (const cells of reads!.scan(new AbortController().signal)) {
      const all = unpackCells(cells).map((cell) => ({ key: cellKey(cell, 0), value: null }))
      for (let at = 0; at < all.length; at += DELETES_PER_COMMIT) {
        isEmpty = false
        yield all.slice(at, at + DELETES_PER_COMMIT)
      }
    }
  }
}

function usesPrefix({ tables }: Schema, prefix: string): boolean {
  return [...tables.values()].some((table) =>
    [table, ...claimedOf(table)].some((each) => each.prefix === prefix),
  )
}
