import { sleep } from '@cassiopeia/env'
import {
  CassioError,
  invalid,
  NO_STAMP,
  type SqlAccess,
  type StampText,
  type TransactionParams,
  ValueKind,
} from '@cassiopeia/protocol'
import { requireAccess } from '../access'
import { encodeRow, parseRowKey, prefixOf, SCHEMA_KEY } from '../rows'
import type { Schema, Table } from '../schema/schema'
import { encodeSchema } from '../schema/stored-schema'
import type { Deadline, Statements } from '../statements/statements'
import type { Tables } from '../view/tables'
import { readSchema, type View, type ViewOwner } from '../view/view'
import { isHeld } from './claims'
import { claimedBeyond, claimedOf, claimFields } from './own-keys'
import { retreatOf } from './retreat'

/**
 * Adds a UNIQUE constraint to an existing table, while writes go on.
 *
 * A UNIQUE is enforced by claims: one key for each unique value (`claims.ts`). Each writer works on
 * its view, a local SQLite copy of the tables. A view is *current* up to some time if it has all
 * writes acknowledged by then. A commit does not check the schema, because that would turn each
 * single-row write into a transaction. So writers with the old schema go on for a while, and write
 * no claims. As in Google's F1, a lease bounds that time:
 *
 * 1. Check the rows for duplicates, and record their stamps. Store the schema together with a
 *    *note*, a key that lists the tables being checked. After a crash, the note lets the next
 *    schema change take over the check.
 * 2. Wait for `SCHEMA_LEASE_MS`. If a write commits more than this long after its view was last
 *    current, the writer rereads the schema (`checkLease`). If the schema has changed and the table
 *    has a UNIQUE, the write is not acknowledged. So after the wait, every acknowledged write with
 *    the old schema has ended.
 * 3. Write claims only for the rows that have changed since step 1, so that this step does not take
 *    longer for a large table. Older rows need no claims, because writers have them in their views:
 *    a view writes with the new schema only once it is current up to that schema's arrival.
 * 4. Delete the note. If step 3 has found a duplicate, also withdraw the UNIQUE (`retreat.ts`). A
 *    later write cannot create a duplicate: either its view has the row with that value, or the
 *    write conflicts with that row's claim.
 *
 * The lease needs only clocks that run at about the same rate.
 */

/** Few writes outlast this lease. Never shorten it: the previous release relies on its length. */
export const SCHEMA_LEASE_MS = 7_000
/** The note's key. Permissions for the schema's key cover it, and views ignore it. */
export const NOTE_KEY = Buffer.from(`${SCHEMA_KEY}.checking`)
/** A check usually ends within this time. After it, another schema change may take over. */
const OVERDUE_MS = SCHEMA_LEASE_MS + 1_500
const POLL_MS = 250
const CLAIMS_PER_COMMIT = 256
/** A step that conflicts with other writes is tried up to this many times. */
const ATTEMPTS_MAX = 20
/** The time limit of each wait in steps 3 and 4. Those steps ignore the request's deadline. */
const STEP_MS = 60_000

type Owner = Pick<ViewOwner, 'store' | 'ports' | 'openDatabase'>

export interface AdditionOwner extends Owner, Pick<ViewOwner, 'oversized'> {
  whenReady<Result>(
    needs: {
      readonly tables: readonly []
      readonly deadline: Deadline
      readonly currentMs: number
    },
    run: (statements: Statements) => Result,
  ): Promise<Result>
}

interface Change {
  readonly old: Schema
  readonly next: Schema
}

/** Checks the UNIQUE constraints that one schema change adds. */
export class Addition {
  private constructor(
    private readonly owner: AdditionOwner,
    private readonly change: Change,
    private readonly access: SqlAccess | undefined,
    /** The stamps of the rows at step 1, by table and key. */
    private readonly stamps: ReadonlyMap<string, ReadonlyMap<string, StampText>>,
    /** Whether an earlier change has left one of the tables unchecked. */
    private readonly isTakenOver: boolean,
  ) {}

  /**
   * Step 1, before the commit. First waits for any running check of another schema change.
   * @returns undefined if there is nothing to check.
   */
  static async begin(
    owner: AdditionOwner,
    { old, next }: Change,
    access: SqlAccess | undefined,
    deadline: Deadline,
  ): Promise<Addition | undefined> {
    const kept = [...next.tables.values()].filter(({ name }) => old.tables.has(name))
    const claimed = kept.filter((table) => claimedOf(table).length > 0)
    if (claimed.length === 0) return undefined
    const unchecked = await abandonedTables(owner, deadline)
    const stamps = new Map<string, ReadonlyMap<string, StampText>>()
    let isTakenOver = false
    for (const table of claimed) {
      const { name } = table
      const before = old.tables.get(name)!
      const isUnchecked = unchecked.includes(name) && claimedOf(before).length > 0
      if (!isUnchecked && claimedBeyond(table, before).length === 0) continue
      isTakenOver ||= isUnchecked
      for (const kind of ['read', 'write'] as const) requireAccess(access, kind, [prefixOf(name)])
      const copy = ({ tables }: View) => new Map(tables.stampsIn(name))
      stamps.set(name, await whenCurrent(owner, copy, deadline))
      owner.oversized.check(name)
    }
    if (stamps.size === 0) return undefined
    return new Addition(owner, { old, next }, access, stamps, isTakenOver)
  }

  /** The write that stores the note. It belongs in the transaction that stores the schema. */
  get write(): TransactionParams['writes'][number] {
    const bytes = Buffer.from([...this.stamps.keys()].join('\n'))
    return { key: NOTE_KEY, value: { kind: ValueKind.text, bytes, expiryMs: 0 } }
  }

  /**
   * Steps 2 to 4.
   * @param stored The bytes of the new schema.
   * @returns the error for a duplicate.
   * @throws CassioError with `applied: 'unknown'` if the new schema may be in force unchecked.
   */
  async finish(stored: Buffer): Promise<CassioError | undefined> {
    const { old, next } = this.change
    let duplicate: string | undefined
    let retreat: Schema | undefined
    try {
      await sleep(this.owner.ports.timers, SCHEMA_LEASE_MS)
      for (const table of this.stamps.keys()) duplicate ??= await this.findDuplicate(table)
      // A UNIQUE taken over from an earlier change cannot be withdrawn: `old` has it too.
      if (duplicate !== undefined && !this.isTakenOver) {
        retreat = retreatOf(old, next, () => this.owner.openDatabase())
      }
      if (duplicate === undefined || retreat !== undefined) await this.end(stored, retreat)
    } catch (cause) {
      const { code = 'CASSIO_INTERNAL', message } = cause as CassioError
      const text = `the schema was applied, but its new UNIQUE is not checked: ${message}`
      const advice = 'Apply the same schema again.'
      throw new CassioError(code, text, { advice, applied: 'unknown' }, { cause })
    }
    if (duplicate === undefined) return undefined
    if (retreat === old) {
      const advice = 'The old schema is in force again. Change one of the rows, and repeat.'
      return invalid(`rows that were written meanwhile do not fit: ${duplicate}`, advice)
    }
    const advice = 'Change one of the rows and apply the schema again, or remove the UNIQUE.'
    const text =
      retreat === undefined
        ? `the schema is applied, but views skip a row: ${duplicate}`
        : `the schema is applied without its new UNIQUE ${namesBeyond(next, retreat)}: ${duplicate}`
    throw new CassioError('CASSIO_INVALID', text, { advice, applied: 'unknown' })
  }

  /** Writes a table's missing claims. Returns a message about two conflicting rows, if any. */
  private async findDuplicate(table: string): Promise<string | undefined> {
    const { owner } = this
    const noted = this.stamps.get(table)!
    const changed = await whenCurrent(owner, ({ tables }) =>
      [...tables.stampsIn(table)].filter(([name, stamp]) => noted.get(name) !== stamp),
    )
    const names = changed.map(([name]) => name)
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const askedMs = owner.ports.clock.monotonicMs()
      const { commits, example, isDoubtful } = await whenCurrent(owner, ({ tables }) => ({
        commits: missingClaims(tables, table, names),
        example: tables.duplicates.exampleIn(table),
        isDoubtful: tables.duplicates.doubtfulSinceMs(table) > askedMs,
      }))
      owner.oversized.check(table)
      if (isDoubtful) continue
      if (example !== undefined) return `${example.join(' and ')} have the same unique value`
      if (commits.length === 0) return undefined
      // After a conflict, the next attempt sees the write that has taken the claim.
      for (const commit of commits) await owner.store.commit(commit, STEP_MS, this.access)
    }
    throw new CassioError('CASSIO_TIMEOUT', `other clients keep changing the rows of ${table}`)
  }

  /** Deletes the note. Also stores `retreat`, a schema without the failed UNIQUE, if given. */
  private async end(stored: Buffer, retreat: Schema | undefined): Promise<void> {
    const { store } = this.owner
    const key = Buffer.from(SCHEMA_KEY)
    const bytes = retreat && encodeSchema(retreat)
    const schema = bytes ? [{ key, value: { kind: ValueKind.text, bytes, expiryMs: 0 } }] : []
    const writes = [{ key: NOTE_KEY, value: null }, ...schema]
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const { stamp, value } = await store.read(key, STEP_MS)
      if (value?.bytes.equals(stored) !== true) break
      const reads = [{ key, stamp, isThere: true }]
      if (await store.commit({ reads, writes }, STEP_MS, this.access)) return
    }
    throw invalid('another change has replaced the schema')
  }
}

/** Lists the UNIQUEs of `schema` that `other` lacks. Both have the same tables. */
function namesBeyond(schema: Schema, other: Schema): string {
  const names = [...schema.tables.values()].flatMap((table) =>
    claimedBeyond(table, other.tables.get(table.name)!).map(
      ({ parts }) => `${table.name}(${parts.map(({ sql }) => sql).join(', ')})`,
    ),
  )
  return names.join(', ')
}

/**
 * Waits until the note is gone, or the schema change that wrote it is overdue. That change's lease
 * has then ended, so the view has all rows that were written without claims.
 * @returns the tables in the overdue note, or none if the note is gone.
 */
async function abandonedTables(owner: AdditionOwner, deadline: Deadline): Promise<string[]> {
  const { clock, timers } = owner.ports
  for (;;) {
    const { value } = await owner.store.read(NOTE_KEY, deadline.timeoutMs)
    if (value === undefined) return []
    const schemaMs = await whenCurrent(owner, (view) => view.schemaMs, deadline)
    if (clock.monotonicMs() >= schemaMs + OVERDUE_MS) return value.bytes.toString().split('\n')
    if (clock.monotonicMs() >= deadline.endMs) {
      const message = 'the new UNIQUE of another change of the schema is still being checked'
      throw new CassioError('CASSIO_TIMEOUT', message, { advice: 'Try again in 10 s.' })
    }
    await sleep(timers, POLL_MS)
  }
}

/** The transactions that give these rows the claims that they lack. */
function missingClaims(
  tables: Tables,
  table: string,
  names: readonly string[],
): TransactionParams[] {
  const rows = tables.rowsOf(table)
  if (rows === undefined) return []
  const claims = names.flatMap((name) => {
    const key = parseRowKey(rows.table, name)
    const own = key === undefined ? [] : rows.unique.claimsOf(key)
    return own.filter((claim) => !isHeld(tables, claim)).map((claim) => [claim, name] as const)
  })
  return Array.from({ length: Math.ceil(claims.length / CLAIMS_PER_COMMIT) }, (_, i) =>
    transactionForClaims(
      tables,
      rows.table,
      claims.slice(i * CLAIMS_PER_COMMIT, (i + 1) * CLAIMS_PER_COMMIT),
    ),
  )
}

/** The schema with which a write was made, and the time up to which its view was current. */
export interface Lease {
  readonly schemaStamp: StampText | undefined
  readonly currentMs: number
}

/**
 * Step 2, the writer's side: call it after a commit. Within the lease it does nothing.
 * @throws CassioError with `applied: 'unknown'` if one of the tables may have gained a UNIQUE whose
 * check has missed the write.
 */
export async function checkLease(
  owner: Owner,
  { schemaStamp, currentMs }: Lease,
  touched: readonly { readonly table: Table }[],
): Promise<void> {
  if (owner.ports.clock.monotonicMs() - currentMs <= SCHEMA_LEASE_MS) return
  let why = 'the schema has changed meanwhile, so it may violate a new UNIQUE'
  try {
    const { stamp, value } = await owner.store.read(Buffer.from(SCHEMA_KEY), SCHEMA_LEASE_MS)
    if (stamp === schemaStamp) return
    const { tables } = readSchema(value, owner)
    const now = touched.flatMap(({ table }) => tables.get(table.name) ?? [])
    if (now.every((table) => claimedOf(table).length === 0)) return
  } catch {
    why = 'the schema could not be read to confirm that it still fits'
  }
  const advice = 'Query its rows before you repeat it. `cassio sql --state` lists skipped rows.'
  const message = `the write is stored, but it took long, and ${why}`
  throw new CassioError('CASSIO_TIMEOUT', message, { advice, applied: 'unknown' })
}

function transactionForClaims(
  tables: Tables,
  table: Table,
  claims: readonly (readonly [claim: string, holder: string])[],
): TransactionParams {
  const reads = claims.map(([name]) => ({
    key: Buffer.from(name),
    stamp: tables.lastStampOf(name) ?? NO_STAMP,
    isThere: tables.stampOf(name) !== undefined,
  }))
  const writes = claims.map(([name, holder]) => {
    const bytes = encodeRow(table, undefined, claimFields(table, holder), undefined)
    return { key: Buffer.from(name), value: { kind: ValueKind.messagePack, bytes, expiryMs: 0 } }
  })
  return { reads, writes }
}

/** Calls `run` once the view has every write that was acknowledged until now. */
function whenCurrent<Result>(
  owner: AdditionOwner,
  run: (view: View) => Result,
  given?: Deadline,
): Promise<Result> {
  const currentMs = owner.ports.clock.monotonicMs()
  const deadline = given ?? { endMs: currentMs + STEP_MS, timeoutMs: STEP_MS }
  return owner.whenReady({ tables: [], deadline, currentMs }, ({ view }) => run(view))
}
