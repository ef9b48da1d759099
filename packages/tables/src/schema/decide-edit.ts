/** What the leader of the voters decides on a change of the schema. Pure. */
import {
  CqlError,
  CqlErrorCode,
  type CqlErrorDetails,
  CqlLevel,
  checkViewFilters,
  editForRestore,
  editSchema,
  encodeSchema,
  haveViews,
  invalid,
  keyspaceIdsOf,
  keyspaceOfStatement,
  type RestoreEdit,
  SCHEMA_BYTES_MAX,
  type SchemaChange,
  type SchemaStatement,
  schemaOf,
  storedSchemaOf,
} from '@cassiopeia/cql'
import { reusedNames } from '@cassiopeia/kv'
import { CassioError, type ClusterMap, type MapChange } from '@cassiopeia/protocol'
import { dropsToConfirm } from './columns-added-again'
import {
  isReportFor,
  keyspacesToWitness,
  type WitnessReport,
  type WitnessRequest,
} from './drop-witnesses'
import { type EditOutcome, earlierOutcome, withOutcome } from './edit-log'
import { applyKeyspaceStatement } from './keyspace-statements'
import { MapDraft } from './map-draft'

export type SchemaEdit = StatementEdit | { readonly restore: RestoreEdit }

export interface StatementEdit {
  readonly statement: SchemaStatement
  /** The connection's keyspace. */
  readonly keyspace: string | undefined
  readonly wallMs: number
  readonly stampTimeMs?: number | undefined
  /** The id for a new table, as 32 hexadecimal digits. */
  readonly tableId: string
  /** The `unconfirmedDrops` of an earlier answer, once all members have that answer's map. */
  readonly confirmedDrops?: string
}

export interface EditAttempt {
  readonly editId: Buffer
  /** The epoch of the sender's map before the first attempt. */
  readonly sinceEpoch: number
  readonly isRepeat?: boolean | undefined
  /** The result of an earlier decision's `request`. */
  readonly witnesses?: WitnessReport | undefined
}

/** The leader's answer. It crosses the network, so absent fields are left out. */
export interface EditAnswer {
  readonly event?: SchemaChange
  readonly warnings?: readonly string[]
  /** The schema's `lastNumber` right after an edit of a restore. A repeated answer lacks it. */
  readonly lastNumber?: number
  readonly refusal?: {
    readonly code: CqlErrorCode
    readonly message: string
    readonly details: CqlErrorDetails
  }
  /** Comes with a refusal that ends once all members have this map: see `dropsToConfirm`. */
  readonly unconfirmedDrops?: string
}

export interface EditDecision {
  /** What to propose before answering. */
  readonly change: MapChange | undefined
  readonly answer: EditAnswer
  /** If this is set, nothing is decided yet. The leader asks the members, and decides again. */
  readonly request?: WitnessRequest
}

const NO_EDITS = Buffer.alloc(0)

/** @throws CassioError if this map cannot tell whether the change has been made already. */
export function decideEdit(map: ClusterMap, edit: SchemaEdit, attempt: EditAttempt): EditDecision {
  const { epoch } = map
  const { editId, sinceEpoch, witnesses } = attempt
  if (epoch < sinceEpoch) {
    throw new CassioError('CASSIO_UNAVAILABLE', 'this node no longer leads the voters')
  }
  const edits = map.cqlSchema?.edits ?? NO_EDITS
  const earlier = earlierOutcome(edits, editId, sinceEpoch)
  if (earlier !== undefined)
    return { change: undefined, answer: repeatedAnswer(map, edit, earlier) }
  const changeTo = (lastNumber: number, content: Buffer, outcome: EditOutcome): MapChange => ({
    epoch,
    cqlSchema: { lastNumber, content, edits: withOutcome(edits, editId, epoch + 1, outcome) },
  })
  let answer: EditAnswer = {}
  try {
    const draft = new MapDraft(map)
    const event = applyEdit(draft, edit)
    const edited = draft.finish(bytesMaxAfter(edit))
    const early = 'statement' in edit ? refusalIfEarly(map, edit) : undefined
    if (early !== undefined) answer = early
    else if (edited !== undefined) {
      const reused = reusedNames(map, draft.map.keyspaces)
      const request = { keyspaceIds: keyspacesToWitness(draft), reused, edits }
      if (request.keyspaceIds.length + reused.length > 0) {
        const isKnown = witnesses !== undefined && isReportFor(witnesses, request)
        if (!isKnown) return { change: undefined, answer, request }
        if (witnesses.missing.length > 0) throw tooFewWitnesses(witnesses)
      }
      const change = changeTo(draft.schema.lastNumber, edited.content, 'changed')
      const { warnings } = draft
      const { lastNumber } = draft.schema
      return {
        change: { ...edited.steps, ...change },
        answer: { ...(event && { event }), ...('restore' in edit && { lastNumber }), warnings },
      }
    } else if (draft.warnings.length > 0) answer = { warnings: draft.warnings }
  } catch (error) {
    if (!(error instanceof CqlError)) throw error
    answer = refusalOf(error)
  }
  if (attempt.isRepeat !== true) return { change: undefined, answer }
  const { lastNumber, keyspaces } = storedSchemaOf(map)
  const outcome = answer.refusal === undefined ? 'unchanged' : 'refused'
  return { change: changeTo(lastNumber, encodeSchema(keyspaces), outcome), answer }
}

function applyEdit(draft: MapDraft, edit: SchemaEdit): SchemaChange | undefined {
  const keyspaceIds = keyspaceIdsOf(draft.map)
  if ('restore' in edit) {
    const [name] = [...keyspaceIds].find(([, id]) => id === edit.restore.keyspaceId) ?? []
    if (name === undefined) throw invalid('The keyspace was dropped while it was restored.')
    draft.schema = editForRestore(draft.schema, edit.restore, name)
    if ('source' in edit.restore) checkViews(draft, name)
    return undefined
  }
  const { statement, keyspace, wallMs, stampTimeMs, tableId } = edit
  if ('keyspace' in statement) {
    applyKeyspaceStatement(draft, statement)
    return eventOf(statement, keyspace)
  }
  const context = { keyspaceIds, keyspace, wallMs, stampTimeMs, tableId, warn: draft.warn }
  const { schema, event } = editSchema(draft.schema, statement, context)
  const mayBreakViews = ['createView', 'alterType', 'dropType'].includes(statement.kind)
  draft.schema = schema
  if (event !== undefined && mayBreakViews) checkViews(draft, event.keyspace)
  return event
}

function checkViews({ map, schema: { keyspaces, lastNumber } }: MapDraft, keyspace: string): void {
  if (!haveViews(keyspaces)) return
  const cqlSchema = { lastNumber, content: encodeSchema(keyspaces), edits: NO_EDITS }
  checkViewFilters(schemaOf({ ...map, cqlSchema }), keyspace)
}

function refusalIfEarly(map: ClusterMap, edit: StatementEdit): EditAnswer | undefined {
  const drops = dropsToConfirm(map, edit.statement, edit.keyspace)
  if (drops === undefined || drops === edit.confirmedDrops) return undefined
  const refusal = invalid('Some node may still use the dropped column.')
  return { ...refusalOf(refusal), unconfirmedDrops: drops }
}

function tooFewWitnesses({ missing }: WitnessReport): CqlError {
  return new CqlError(
    CqlErrorCode.unavailable,
    `Cannot achieve consistency level QUORUM: ${missing.join(', ')} did not answer, and could go ` +
      'on accepting writes for a dropped table or keyspace. Try again when they are back.',
    { consistency: CqlLevel.QUORUM, required: 1, received: 0 },
  )
}

/** A removal may add a few bytes, but must be possible when the schema is full. */
function bytesMaxAfter(edit: SchemaEdit): number {
  if ('restore' in edit) return 'numbers' in edit.restore ? Infinity : SCHEMA_BYTES_MAX
  const { statement } = edit
  if (statement.kind === 'truncate' || statement.kind.startsWith('drop')) return Infinity
  // The record of a dropped column can be far larger than the column was.
  const dropsColumns = statement.kind === 'alterTable' && statement.alteration.kind === 'drop'
  return dropsColumns ? 2 * SCHEMA_BYTES_MAX : SCHEMA_BYTES_MAX
}

function repeatedAnswer(
  map: ClusterMap,
  edit: SchemaEdit,
  outcome: EditOutcome | 'forgotten',
): EditAnswer {
  if (outcome === 'forgotten') {
    const message = 'too many other changes of the schema have overtaken this one'
    throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown' })
  }
  if (outcome === 'refused') {
    try {
      // The log has no reasons, but the present map usually gives the same one.
      applyEdit(new MapDraft(map), edit)
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      return refusalOf(error)
    }
    return refusalOf(invalid('The statement was refused, and the reason was lost. Run it again.'))
  }
  const event =
    outcome === 'changed' && 'statement' in edit && eventOf(edit.statement, edit.keyspace)
  return event ? { event } : {}
}

/** The event of a statement that has changed the schema, as far as the statement tells it. */
function eventOf(
  statement: SchemaStatement,
  current: string | undefined,
): SchemaChange | undefined {
  const { kind } = statement
  const change = kind.startsWith('create')
    ? 'CREATED'
    : kind.startsWith('drop')
      ? 'DROPPED'
      : 'UPDATED'
  if ('keyspace' in statement) {
    return { change, target: 'KEYSPACE', keyspace: statement.keyspace, name: undefined }
  }
  if (kind === 'truncate') return undefined
  const keyspace = keyspaceOfStatement(statement, current)
  if (statement.kind === 'createIndex') {
    return { change: 'UPDATED', target: 'TABLE', keyspace, name: statement.table.name }
  }
  // The index is gone, and with it the name of its table. Drivers then read the whole keyspace.
  if (kind === 'dropIndex')
    return { change: 'UPDATED', target: 'KEYSPACE', keyspace, name: undefined }
  const target = kind.endsWith('Type') ? 'TYPE' : 'TABLE'
  return { change, target, keyspace, name: statement.name.name }
}

function refusalOf({ code, message, details }: CqlError): EditAnswer {
  return { refusal: { code, message, details } }
}
