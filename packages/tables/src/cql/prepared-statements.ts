/**
 * The statements that clients have prepared on this node.
 *
 * A statement is parsed once, and planned again when it is used under another schema. Its id stays
 * the same, as drivers require. But a driver keeps the types that PREPARE has returned, and EXECUTE
 * does not say which types it has used. So a connection gets UNPREPARED until it has prepared the
 * statement under the present *layout* (the types of markers and results), in two cases:
 *
 * - The layout has changed while this node knew the statement. The bound values might otherwise be
 *   taken for values of another type.
 * - The connection asks to skip the metadata of a result that `ALTER` can change. Such results
 *   have their metadata, but gocql ignores it, and would return one column's value as another's.
 *   This must not depend on what this node remembers, because the node may have been restarted.
 *   Version 5 does not need this case, because its EXECUTE names the metadata that the driver has.
 *
 * A statement with a password is known only to the connection that has prepared it, and only with
 * the password's SHA-256. In the shared cache, other users could test guesses by their ids.
 */
// biome-ignore lint/style/noRestrictedImports: a hash reaches nothing outside.
import { createHash } from 'node:crypto'
import {
  type BatchItem,
  CqlError,
  CqlErrorCode,
  dependsOnKeyspace,
  haveSameBytes,
  invalid,
  isRowStatement,
  layoutOf,
  type ParsedStatement,
  type Plan,
  parseStatement,
  planStatement,
  ResultMetadata,
  type Schema,
} from '@cassiopeia/cql'
import { parsePassword } from '@cassiopeia/kv'
import { BoundedMap, KeyMap } from '@cassiopeia/protocol'
import { Demand } from '../rows/read-budget'

const ID_BYTES = 16
/** An estimate of the memory of a tree and a plan: a fixed part, and a part for each character. */
const STATEMENT_BYTES = 4_096
export const BYTES_PER_CHARACTER = 48
/** A short text can have a large plan, such as `SELECT *` of a wide table. */
const BYTES_PER_TERM = 256
/** A longer statement has its values in its text, and would evict hundreds of useful ones. */
const TEXT_LENGTH_MAX = 256 * 1024
/** The different texts in one BATCH frame. They are all parsed in one turn of the event loop. */
const BATCH_TEXTS_MAX = 10_000
/** The limits of the cache, which gets a 32nd of the node's memory. */
const CACHE_BYTES_MIN = 16 * 1024 * 1024
const CACHE_BYTES_MAX = 128 * 1024 * 1024
/** The cache remembers the weights of this many evicted statements. */
const EVICTED_MAX = 4_096
/** The weight of one connection's statements with passwords. About a thousand fit. */
const PRIVATE_BYTES_MAX = 8 * 1024 * 1024

/** A statement of a QUERY or PREPARE, with its plan under the latest schema. */
export class ClientStatement {
  /** The size of the latest answer, which is the best guess for the next one. */
  answerBytes = 0
  /** The encoded columns of the plan's result, if they are known. */
  metadata: ResultMetadata | undefined
  private schema: Schema | undefined
  private plan: Plan | undefined

  /** @param keyspace The keyspace of the connection that has sent the statement. */
  constructor(
    readonly parsed: ParsedStatement,
    readonly keyspace: string | undefined,
  ) {}

  /**
   * @returns undefined for a statement that neither reads nor writes rows.
   * @throws CqlError if the statement does not fit the schema.
   */
  planFor(schema: Schema): Plan | undefined {
    if (schema === this.schema) return this.plan
    const { statement, markers } = this.parsed
    if (isRowStatement(statement)) {
      this.plan = planStatement(statement, markers, schema, this.keyspace)
      const { resultColumns } = this.plan
      this.metadata = resultColumns && new ResultMetadata(resultColumns)
      this.onPlanned(this.plan)
    }
    this.schema = schema
    return this.plan
  }

  /** Drops the plan if it was made under another schema. */
  forgetPlanUnless(schema: Schema): void {
    if (schema === this.schema) return
    this.schema = undefined
    this.plan = undefined
    this.metadata = undefined
  }

  protected onPlanned(_plan: Plan): void {}
}

export class PreparedStatement extends ClientStatement {
  readonly demand = new Demand()
  /** Rises when the layout changes. It is 1 for the first plan. */
  layoutNumber = 0
  /** When the statement was last moved to the end of the order of eviction. */
  renewedAt = 0
  private layout = ''

  constructor(
    parsed: ParsedStatement,
    keyspace: string | undefined,
    readonly id: Buffer,
    /** The weight in the cache. It does not change once the statement is kept. */
    public bytes: number,
  ) {
    super(parsed, keyspace)
  }

  protected override onPlanned({ variables, resultColumns = [] }: Plan): void {
    const layout = layoutOf(variables) + layoutOf(resultColumns)
    if (layout !== this.layout) this.layoutNumber += 1
    this.layout = layout
  }
}

/** The layouts that one connection has received. */
export class KnownLayouts {
  private readonly numbers = new WeakMap<PreparedStatement, number>()
  private withPasswords: BoundedMap<PreparedStatement> | undefined

  /** Returns the statement with this id, if it has a password and this connection has prepared it. */
  findPrivate(id: Buffer): PreparedStatement | undefined {
    return this.withPasswords?.get(id.toString('latin1'))
  }

  note(statement: PreparedStatement): void {
    if (hasPassword(statement.parsed)) {
      const weigh = ({ bytes }: PreparedStatement) => bytes
      this.withPasswords ??= new BoundedMap({ weightMax: PRIVATE_BYTES_MAX, weigh, keepsOne: true })
      this.withPasswords.setNewest(statement.id.toString('latin1'), statement)
    }
    this.numbers.set(statement, statement.layoutNumber)
  }

  /** @throws CqlError `unprepared` in the two cases that the top of this file describes. */
  check(statement: ClientStatement, plan: Plan, skipsMetadata: boolean): void {
    if (!(statement instanceof PreparedStatement)) return
    if (statement.layoutNumber === 1 && !(skipsMetadata && plan.hasOpenResult)) return
    if (this.numbers.get(statement) !== statement.layoutNumber) throw unprepared(statement.id)
  }
}

export class PreparedStatements {
  private readonly byId: BoundedMap<PreparedStatement>
  private readonly bytesMax: number
  private readonly evictedBytes = new BoundedMap<number>({ entriesMax: EVICTED_MAX })
  /** Counts the statements that were added. */
  private added = 0
  /** By the first byte of the id: the last statement found since `keep`. It saves a string. */
  private readonly found: (PreparedStatement | undefined)[] = new Array(256).fill(undefined)
  private schema: Schema | undefined

  constructor(memoryBytes: number) {
    this.bytesMax = Math.min(Math.max(memoryBytes / 32, CACHE_BYTES_MIN), CACHE_BYTES_MAX)
    this.byId = new BoundedMap({
      weightMax: this.bytesMax,
      weigh: ({ bytes }) => bytes,
      keepsOne: true,
      onEvict: ({ id, bytes }) => this.evictedBytes.setNewest(id.toString('latin1'), bytes),
    })
  }

  get size(): number {
    return this.byId.size
  }

  /** Returns the known statement for this text, or else a new one that `keep` can add. */
  of(text: string, parsed: ParsedStatement, keyspace: string | undefined): PreparedStatement {
    if (text.length > TEXT_LENGTH_MAX) {
      throw invalid(
        `A prepared statement may have ${TEXT_LENGTH_MAX} characters, and this one has ` +
          `${text.length}. Use bind markers for its values.`,
      )
    }
    const scope = dependsOnKeyspace(parsed.statement) ? keyspace : undefined
    const id = idOf(scope ?? '', text)
    const bytes = STATEMENT_BYTES + BYTES_PER_CHARACTER * (text.length + (scope?.length ?? 0))
    return (
      this.byId.get(id.toString('latin1')) ??
      new PreparedStatement(withDigest(parsed), scope, id, bytes)
    )
  }

  /**
   * Returns the statements of the SDK or HTTP, which always send texts. A statement on rows that
   * has markers is looked up, or can be added by `keep`. No statement of a driver has the same id.
   */
  ofTexts(texts: readonly string[], keyspace: string): ClientStatement[] {
    const items = texts.map((statement) => ({ statement }))
    return this.ofBatch(items, keyspace, (text, tally) => {
      const id = text.length > TEXT_LENGTH_MAX ? undefined : idOf(`\0${keyspace}`, text)
      if (id !== undefined && this.byId.has(id.toString('latin1'))) return this.find(id)
      const parsed = parseStatement(text, tally)
      const bytes = STATEMENT_BYTES + BYTES_PER_CHARACTER * text.length
      return id !== undefined && parsed.markers.length > 0 && isRowStatement(parsed.statement)
        ? new PreparedStatement(parsed, keyspace, id, bytes)
        : new ClientStatement(parsed, keyspace)
    })
  }

  /** Returns the statement of each item of a BATCH frame. A repeated text is parsed once. */
  ofBatch(
    items: readonly Pick<BatchItem, 'statement'>[],
    keyspace: string | undefined,
    parse = (text: string, tally: { tokens: number }): ClientStatement =>
      new ClientStatement(parseStatement(text, tally), keyspace),
  ): ClientStatement[] {
    const byText = new KeyMap<ClientStatement>()
    const tally = { tokens: 0 }
    return items.map(({ statement: given }) => {
      if (typeof given !== 'string') return this.find(given, items)
      const statement = byText.get(given) ?? parse(given, tally)
      if (byText.set(given, statement).size <= BATCH_TEXTS_MAX) return statement
      throw invalid(
        `Batch too large: it has more than ${BATCH_TEXTS_MAX} different statements that are not ` +
          'prepared. Prepare them, or split the batch.',
      )
    })
  }

  /**
   * A plan keeps its whole schema in memory, which the cache's weights do not count. Without this
   * call, each statement that is no longer used could keep another one.
   */
  setSchema(schema: Schema): void {
    if (schema === this.schema) return
    this.schema = schema
    for (const statement of this.byId.values()) statement.forgetPlanUnless(schema)
  }

  keep(statement: PreparedStatement, plan: Plan | undefined): void {
    if (hasPassword(statement.parsed)) return
    if (statement.renewedAt === 0) {
      statement.bytes = Math.max(statement.bytes, BYTES_PER_TERM * (plan?.keptTerms ?? 0))
    }
    this.added += 1
    this.found.fill(undefined)
    statement.renewedAt = this.added
    this.byId.setNewest(statement.id.toString('latin1'), statement)
  }

  /**
   * @param batch All items of the BATCH frame that has this id.
   * @throws CqlError `unprepared`; `invalid` if the batch's statements never fit together.
   */
  find(id: Buffer, batch?: readonly Pick<BatchItem, 'statement'>[]): PreparedStatement {
    const last = id.length === ID_BYTES ? this.found[id[0]!] : undefined
    if (last !== undefined && haveSameBytes(last.id, id, 0, ID_BYTES)) return last
    const key = id.toString('latin1')
    const statement = this.byId.get(key)
    if (statement === undefined) throw (batch && this.refusalOf(batch)) ?? unprepared(id)
    // The order of eviction matters only while statements are added.
    if (statement.renewedAt !== this.added) {
      statement.renewedAt = this.added
      this.byId.setNewest(key, statement)
    }
    this.found[id[0]!] = statement
    return statement
  }

  /** After UNPREPARED, drivers would prepare statements that evict each other without end. */
  private refusalOf(batch: readonly Pick<BatchItem, 'statement'>[]): CqlError | undefined {
    const ids = batch.map(({ statement }) => statement).filter((id) => typeof id !== 'string')
    const keys = new Set(ids.map((id) => id.toString('latin1', 0, ID_BYTES)))
    let bytes = 0
    for (const key of keys) bytes += this.byId.get(key)?.bytes ?? this.evictedBytes.get(key) ?? 0
    if (keys.size === 1 || bytes <= this.bytesMax) return undefined
    return invalid(
      `Batch too large: its ${keys.size} different prepared statements do not fit in the node's ` +
        'cache together. Use bind markers for their values, or split the batch.',
    )
  }
}

function idOf(scope: string, text: string): Buffer {
  return createHash('sha256').update(`${scope}\0`).update(text).digest().subarray(0, ID_BYTES)
}

export function hasPassword({ statement }: ParsedStatement): boolean {
  return 'options' in statement && statement.options.password !== undefined
}

/** Replaces the statement's password, if it has one, by its SHA-256. */
function withDigest(parsed: ParsedStatement): ParsedStatement {
  const { statement } = parsed
  if (!('options' in statement) || statement.options.password === undefined) return parsed
  const password = { sha256: parsePassword(statement.options.password) }
  // The name is copied, because a slice of a string keeps the whole text in memory.
  const role = Buffer.from(statement.role).toString()
  return {
    ...parsed,
    statement: { ...statement, role, options: { ...statement.options, password } },
  }
}

function unprepared(id: Buffer): CqlError {
  const message =
    `Prepared query with ID ${id.subarray(0, ID_BYTES).toString('hex')} not found: this node ` +
    'does not know it, or the schema has changed. Prepare the statement again.'
  return new CqlError(CqlErrorCode.unprepared, message, { preparedId: id })
}
