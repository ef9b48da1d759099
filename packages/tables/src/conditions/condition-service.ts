import {
  type ChangeOutcome,
  type ConditionStore,
  CqlLevel,
  type Execution,
  headerKeyOf,
  type IndexAccess,
  type OnlyRow,
  type PartitionChange,
  type PartitionRead,
  RecordingSource,
  type RowPage,
  type RowsResult,
  type RowWrite,
  type Schema,
  type Table,
  type TableReader,
  type TokenRead,
  type WriteType,
} from '@cassiopeia/cql'
import { type PeerLink, quorumOf } from '@cassiopeia/kv'
import {
  CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  invariant,
  isOfKind,
} from '@cassiopeia/protocol'
import { consistencyOf } from '../rows/levels'
import type { RowStore } from '../rows/row-store'
import { ConditionRules } from './condition-rules'
import { type HeaderPlace, HeaderStore } from './header-store'
import { inDoubt } from './job'
import {
  answerOf,
  callOf,
  DECLINED,
  type LeaderReply,
  parseCall,
  replyOf,
  replyOfError,
  requestOf,
  SENT_WEIGHT_MAX,
} from './leader-call'
import { type LeaderAnswer, type LeaderRequest, weightOfRequest } from './leader-request'
import { NamedRows } from './named-rows'
import { PartitionLeader } from './partition-leader'
import type { ConditionParts } from './parts'
import { SerialReader, type SerialReaderParts } from './serial-reader'

const METHOD = 'table-condition'
/** How long a leader waits for a cluster map that its caller already has. */
const CATCH_UP_MS = 1_000
const APPLIED: ChangeOutcome = Object.freeze({ isApplied: true })
const NO_CELLS: readonly Buffer[] = Object.freeze([])

/**
 * Adds conditions, counters and SERIAL reads to the `RowStore`. They go to the leader of their CQL
 * partition's header, which is an ordinary atomic key. This class is the caller's side:
 *
 * 1. Outside the home, it reads the rows in its own datacenter, and sends their cells along.
 * 2. It forwards the request to the leader, or serves it here if no leader can be reached.
 * 3. It writes the cells of an applied change at the client's level, if QUORUM does not imply that.
 *
 * The other parts of this folder:
 *
 * - `PartitionLeader` queues the `Job`s of each CQL partition, and forms groups.
 * - `GroupRound` serves a group. Read it first. `NamedRows` reads the rows for it.
 * - `SerialReader` serves a driver's page at SERIAL, if need be by a `LongRead` with `Pauses`.
 * - `HeaderStore` reads and replaces headers, and completes the changes that they list.
 * - `ConditionRules` has the rules that safety rests on.
 * - `leader-call.ts` has the messages between caller and leader.
 *
 * @see docs/internals/conditions.md
 */
export class ConditionService implements ConditionStore {
  readonly rules = new ConditionRules()
  private readonly rows: RowStore
  private readonly schema: () => Schema
  private readonly headers: HeaderStore
  private readonly leader: PartitionLeader
  private readonly readerParts: SerialReaderParts

  constructor(
    private readonly parts: ConditionParts,
    readonly indexes: IndexAccess,
  ) {
    const { rules } = this
    this.rows = parts.rows
    this.schema = parts.schema
    this.headers = new HeaderStore(parts, rules)
    this.leader = new PartitionLeader({ ...parts, rules, headers: this.headers })
    this.readerParts = {
      ...parts,
      rules,
      headers: this.headers,
      placeOf: (read) => this.placeOf(read),
      askLeader: (place, request, deadlineMs) => this.ask(place, request, false, deadlineMs),
    }
  }

  write(writes: readonly RowWrite[], type: WriteType, execution: Execution): Promise<void> {
    return this.rows.write(writes, type, execution)
  }

  readTokens(read: TokenRead, execution: Execution): Promise<RowPage> {
    return this.rows.readTokens(read, execution)
  }

  readPartition(read: PartitionRead, execution: Execution): Promise<RowPage> {
    return this.rows.readPartition(read, execution)
  }

  readSerially(
    execution: Execution,
    attempt: (reader: TableReader) => Promise<RowsResult>,
  ): Promise<RowsResult> | undefined {
    if (!isSerialLevel(execution.level)) return undefined
    return new SerialReader(this.readerParts, execution).run(attempt)
  }

  readOnlyRow(
    table: Table,
    key: Buffer,
    execution: Execution,
  ): OnlyRow | Promise<OnlyRow> | undefined {
    return isSerialLevel(execution.level) ? undefined : this.rows.readOnlyRow(table, key, execution)
  }

  async change(subject: PartitionChange, execution: Execution): Promise<ChangeOutcome> {
    const { rules, parts } = this
    const { deadlineMs, timestamp, wallMs } = execution
    const level = consistencyOf(execution.level)
    parts.node.transport.tracing?.spanOf(execution)?.carry(subject)
    const place = this.placeOf(subject)
    const row = parts.node.view.rowOf(place.partition)
    const wantsCells = rules.writesAgain(row, level)
    if (wantsCells) this.checkReplicas(place, level)
    let sentAlong = NO_CELLS
    // Counters have no plain writes.
    if (!subject.table.hasCounters && rules.sendsAlong(row)) {
      const local = this.localSource(execution)
      await new NamedRows(subject.table, subject.partitionKey, wallMs).readWithWritten(local, [
        subject,
      ])
      sentAlong = local.cells
    }
    const request = { kind: 'change', subject, timestamp, boundMs: wallMs, sentAlong } as const
    const answer = await this.ask(place, request, wantsCells, deadlineMs)
    invariant(answer.kind !== 'page', 'a change is not answered with a page')
    if (answer.kind === 'failed') return { isApplied: false, rows: answer.rows }
    if (wantsCells) {
      await this.rows.writeStamped(answer.cells, level, deadlineMs).catch((error) => {
        throw inDoubt(error)
      })
    }
    return APPLIED
  }

  /** Completes the change that the header with this key lists. */
  async settle(key: Buffer, deadlineMs: number): Promise<void> {
    await this.headers.settle(this.placeAt(key), deadlineMs)
  }

  answerPeer(
    _from: string,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): Promise<LeaderReply> | undefined {
    return method === METHOD ? this.lead(params, deadlineMs).catch(replyOfError) : undefined
  }

  close(): void {
    this.leader.close()
  }

  private ask(
    place: HeaderPlace,
    request: LeaderRequest,
    wantsCells: boolean,
    deadlineMs: number,
  ): Promise<LeaderAnswer> {
    const weight = weightOfRequest(request)
    const here = () => this.leader.serve(place, request, weight, deadlineMs)
    const peer = this.parts.serial.forwarder.leaderOf(place.key)
    if (peer === undefined || weight > SENT_WEIGHT_MAX || !peer.hasBudgetFor(weight)) return here()
    return this.forward(peer, request, wantsCells, deadlineMs).then((answer) => answer ?? here())
  }

  /** @returns undefined if the leader has changed nothing, and this node may have more luck. */
  private async forward(
    peer: PeerLink,
    request: LeaderRequest,
    wantsCells: boolean,
    deadlineMs: number,
  ): Promise<LeaderAnswer | undefined> {
    const { calls, node, time } = this.parts
    const leftMs = deadlineMs - time.refresh()
    if (leftMs < 1) return undefined
    const isRead = request.kind === 'read'
    let reply: LeaderReply
    try {
      const call = callOf(request, node.epoch, wantsCells)
      node.transport.tracing?.spanOf(request.subject)?.carry(call)
      // A read keeps half of its time, because it can be repeated here.
      reply = (await calls.call(peer, METHOD, call, isRead ? leftMs / 2 : leftMs)) as LeaderReply
    } catch (error) {
      if (isRead) return undefined
      throw inDoubt(error)
    }
    try {
      return answerOf(reply, request.subject.table)
    } catch (error) {
      if (!(error instanceof CassioError) || error.applied !== 'none') throw error
      // The leader is stopping, its clock is wrong, or it does not reach enough replicas.
      if (isOfKind(error.code, 'stopping', 'stamp', 'replicas')) return undefined
      if (isRead && error.code === 'CASSIO_TIMEOUT') return undefined
      throw error
    }
  }

  /** Serves a forwarded request. It is never forwarded again. */
  private async lead(params: unknown, deadlineMs: number): Promise<LeaderReply> {
    const { node, membership } = this.parts
    const call = parseCall(params)
    if (node.epoch < call.epoch) await membership.reach(call.epoch, CATCH_UP_MS)
    if (node.epoch < call.epoch) return DECLINED
    const request = requestOf(call, this.schema())
    const place = this.placeOf(request.subject)
    const answer = await this.leader.serve(place, request, weightOfRequest(request), deadlineMs)
    return replyOf(answer, request.subject.table, call.wantsCells)
  }

  private placeOf({ table, partitionKey }: LeaderRequest['subject']): HeaderPlace {
    return this.placeAt(headerKeyOf(table, partitionKey))
  }

  private placeAt(key: Buffer): HeaderPlace {
    return { key, name: key.toString('latin1'), partition: this.rows.partitionOf(key) }
  }

  private localSource({ deadlineMs, memory }: Execution): RecordingSource {
    return new RecordingSource(
      this.rows.sourceAt(ConsistencyLevel.LOCAL_QUORUM, deadlineMs, memory),
    )
  }

  /** Refuses a change before it is decided, if it could not be written at the client's level. */
  private checkReplicas({ partition }: HeaderPlace, level: ConsistencyCode): void {
    const { view, coordinator } = this.parts.node
    const row = view.rowOf(partition)
    const quorum = quorumOf(row, level)
    const members = row.targets
    if (quorum.joint.isMet(view.liveAmong(members))) return
    const { required } = quorum.present
    throw coordinator.unavailable({ view, row, members, quorum, required })
  }
}

function isSerialLevel(level: CqlLevel): boolean {
  return level === CqlLevel.SERIAL || level === CqlLevel.LOCAL_SERIAL
}
