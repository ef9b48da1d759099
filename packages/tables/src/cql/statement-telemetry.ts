/**
 * Reports statements to the node's metrics, slow log, hot keys and traces. These name the table,
 * but never a statement's text or values, which may be secret.
 */
import {
  asksForTrace,
  CqlError,
  CqlErrorCode,
  type CqlFrame,
  CqlLevel,
  customPayloadOf,
  type Execution,
  joinPartitionKey,
  type Plan,
  tokenOf,
} from '@cassiopeia/cql'
import {
  type LevelCode,
  type NodeContext,
  Outcome,
  outcomeOf,
  SERIAL,
  type Span,
  Verb,
} from '@cassiopeia/kv'
import { ConsistencyLevel, inKeyspace } from '@cassiopeia/protocol'

const LEVEL_CODES: Readonly<Record<CqlLevel, LevelCode>> = Object.freeze({
  [CqlLevel.ANY]: ConsistencyLevel.ONE,
  [CqlLevel.ONE]: ConsistencyLevel.ONE,
  [CqlLevel.TWO]: ConsistencyLevel.TWO,
  [CqlLevel.THREE]: ConsistencyLevel.THREE,
  [CqlLevel.QUORUM]: ConsistencyLevel.QUORUM,
  [CqlLevel.ALL]: ConsistencyLevel.ALL,
  [CqlLevel.LOCAL_QUORUM]: ConsistencyLevel.LOCAL_QUORUM,
  [CqlLevel.EACH_QUORUM]: ConsistencyLevel.EACH_QUORUM,
  [CqlLevel.SERIAL]: SERIAL,
  [CqlLevel.LOCAL_SERIAL]: SERIAL,
  [CqlLevel.LOCAL_ONE]: ConsistencyLevel.LOCAL_ONE,
})

const OUTCOMES: Readonly<Partial<Record<CqlErrorCode, Outcome>>> = Object.freeze({
  [CqlErrorCode.readTimeout]: Outcome.timeout,
  [CqlErrorCode.writeTimeout]: Outcome.timeout,
  [CqlErrorCode.unavailable]: Outcome.unavailable,
  [CqlErrorCode.overloaded]: Outcome.overloaded,
  [CqlErrorCode.readFailure]: Outcome.failed,
  [CqlErrorCode.writeFailure]: Outcome.failed,
  [CqlErrorCode.server]: Outcome.failed,
})

const TRACING_WARNING =
  'Cassiopeia does not fill system_traces. It exports traces by OpenTelemetry: start the nodes ' +
  'with a collector for traces, and put a "traceparent" into the custom payload of a request.'

export function outcomeOfError(error: unknown): Outcome {
  if (error instanceof CqlError) return OUTCOMES[error.code] ?? Outcome.refused
  return outcomeOf(error as Error)
}

/** Counts a statement as in progress, until `countEnd`. @returns the time for `countEnd`. */
export function countStart(node: NodeContext, plan: Plan, execution: Execution): number {
  node.requestTimes.begin()
  countKey(node, plan, execution)
  return node.nowMs()
}

/** Counts a read that has not waited. Like a key that is at hand, it never counts as slow. */
export function countAtHand(node: NodeContext, plan: Plan, execution: Execution): void {
  const { requestTimes: times } = node
  countKey(node, plan, execution)
  times.end(Verb.read, LEVEL_CODES[execution.level], Outcome.ok, node.nowMs())
}

function countKey(node: NodeContext, plan: Plan, execution: Execution): void {
  const { hotKeys } = node
  if (hotKeys.isDue() && plan.uses.length > 0) {
    const key = hotKeyOf(plan, execution)
    hotKeys.add(key, 0, key.length, plan.writeType !== undefined)
  }
}

export function countEnd(
  node: NodeContext,
  { writeType, uses }: Plan,
  level: CqlLevel,
  outcome: Outcome,
  startedMs: number,
): void {
  const { requestTimes: times, slowRequests: slow } = node
  const isAtomic = writeType === 'CAS' || writeType === 'COUNTER'
  const verb = isAtomic ? Verb.atomic : writeType === undefined ? Verb.read : Verb.write
  const table = uses[0]?.table
  // The cached time may lag a little, so the name is made for all statements that could be slow.
  const maybeSlow = table !== undefined && node.nowMs() - startedMs >= slow.limitMs / 2
  const name = maybeSlow ? `table ${table.keyspace}.${table.name}` : undefined
  // The keyspace's prefix decides who may see the name.
  const key = name === undefined ? undefined : inKeyspace(table!.keyspaceId, Buffer.from(name))
  times.endLate(verb, isAtomic ? SERIAL : LEVEL_CODES[level], outcome, startedMs, key, name)
}

/**
 * Returns the name under which a statement counts as a hot key. It has the token of the partition
 * key and not the key itself, because a user who may see hot keys need not have the table's grant.
 */
function hotKeyOf({ uses, partitionKeyIndexes }: Plan, { values }: Execution): Buffer {
  const { keyspaceId, name } = uses[0]!.table
  const parts = partitionKeyIndexes.map((index) => values[index])
  const isValid = (part: unknown) => Buffer.isBuffer(part) && part.length <= 0xffff
  const hasKey = parts.length > 0 && parts.every(isValid)
  const token = hasKey ? `, token ${tokenOf(joinPartitionKey(parts as Buffer[]))}` : ''
  return inKeyspace(keyspaceId, Buffer.from(`table ${name}${token}`))
}

/** Begins a span if the frame's custom payload has a sampled `traceparent`. `execution` carries it. */
export function beginSpan(
  { transport: { tracing } }: NodeContext,
  frame: CqlFrame,
  kind: string,
  execution: Execution,
): Span | undefined {
  if (asksForTrace(frame)) execution.warn(TRACING_WARNING)
  const payload = tracing && customPayloadOf(frame)
  const parent = payload?.get('traceparent')?.toString('latin1')
  if (parent === undefined) return undefined
  const state = payload!.get('tracestate')?.toString('latin1')
  const attributes = { 'db.system.name': 'cassandra', 'db.operation.name': kind.toUpperCase() }
  const span = tracing!.request(`CQL ${kind.toUpperCase()}`, parent, state, attributes)
  span?.carry(execution)
  return span
}

export function endSpan(span: Span, plan: Plan | undefined, error: CqlError | undefined): void {
  const table = plan?.uses[0]?.table
  const [type] = Object.entries(CqlErrorCode).find(([, code]) => code === error?.code) ?? []
  span.end({
    ...(table && { 'db.namespace': table.keyspace, 'db.collection.name': table.name }),
    ...(type !== undefined && { 'error.type': type }),
  })
}
