import type { Schema, Table } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import { type Login, leadingMember, type NodeContext, type PeerCalls } from '@cassiopeia/kv'
import { BoundedMap, invalid, keyspaceNumber } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { measureTable, type TableSize } from './measure-table'

const METHOD = 'table-sizes'
/** A request begins no further measurement after this time. */
const MEASURING_MS = 1_000
const ANSWER_MS = 3_000
/** A table is not measured again for this many times as long as its measurement took. */
const REST_FACTOR = 20
/** While more rest than this is due, a node measures nothing, and reports its earlier results. */
const REST_MS_MAX = 2 * REST_FACTOR * MEASURING_MS
/** More tables than this do not fit into the schema. */
const TABLES_MAX = 8_192

/** A node's part of a table, and how many of the keyspace's partitions that part covers. */
type Share = readonly [bytes: number, cqlPartitions: number, partitions: number]

export interface TableSizesParts {
  readonly node: NodeContext
  readonly ports: Pick<Ports, 'clock' | 'random'>
  readonly calls: PeerCalls
  readonly store: CellStore
  readonly schema: () => Schema
}

/**
 * Estimates the sizes of tables, only when a client asks. Each live node measures the partitions
 * that it leads (`measure-table.ts`). If a node does not answer, the shares of the others stand for
 * its partitions too.
 */
export class TableSizes {
  /** By the table's number. */
  private readonly known = new BoundedMap<{ share: Share; untilMs: number }, number>({
    entriesMax: TABLES_MAX,
  })
  /** The measurement in progress. Never rejects. */
  private working: Promise<void> | undefined
  private restUntilMs = 0
  private isClosed = false

  constructor(private readonly parts: TableSizesParts) {}

  /** @returns undefined for a table that no node had time for. A later call continues there. */
  async of(tables: readonly Table[]): Promise<(TableSize | undefined)[]> {
    if (tables.length === 0) return []
    const { view } = this.parts.node
    const numbers = tables.map(({ number }) => number)
    const ask = (seat: number): Promise<unknown> =>
      seat === view.ownIndex
        ? this.sharesOf(numbers)
        : this.parts.calls.call(view.peers[seat], METHOD, { tables: numbers }, ANSWER_MS)
    const live = view.everyone.filter((seat) => view.isLive(seat))
    const answers = await Promise.all(live.map((seat) => ask(seat).catch(() => undefined)))
    return tables.map((_, at) => {
      const shares = answers.map((answer) => (answer as unknown[] | null)?.[at]).filter(isShare)
      const sum = (field: 0 | 1 | 2) => shares.reduce((all, share) => all + share[field], 0)
      if (sum(2) === 0) return undefined
      const scale = view.table.partitionCount / sum(2)
      return { bytes: Math.round(sum(0) * scale), cqlPartitions: Math.round(sum(1) * scale) }
    })
  }

  answerPeer(_from: string, method: string, params: unknown): Promise<unknown> | undefined {
    if (method !== METHOD) return undefined
    const { tables } = (params ?? {}) as { tables?: unknown }
    if (Array.isArray(tables) && tables.length <= TABLES_MAX) return this.sharesOf(tables)
    return Promise.reject(invalid(`${METHOD} needs the numbers of up to ${TABLES_MAX} tables`))
  }

  async close(): Promise<void> {
    this.isClosed = true
    await this.working
  }

  private async sharesOf(numbers: readonly number[]): Promise<(Share | null)[]> {
    const { clock } = this.parts.ports
    const beganMs = clock.monotonicMs()
    const untilMsOf = (number: number) => this.known.get(number)?.untilMs ?? -1
    const led = new Map<number, readonly number[]>()
    // The oldest results come first, so that repeated requests reach all tables.
    for (const number of [...numbers].sort((a, b) => untilMsOf(a) - untilMsOf(b))) {
      while (this.working !== undefined) await this.working
      const nowMs = clock.monotonicMs()
      const isTired = nowMs > beganMs + MEASURING_MS || this.restUntilMs > nowMs + REST_MS_MAX
      if (isTired || this.isClosed) break
      const table = this.parts.schema().tableByNumber(number)
      if (table === undefined || untilMsOf(number) > beganMs) continue
      const partitions = led.get(table.keyspaceId) ?? this.ledPartitions(table.keyspaceId)
      led.set(table.keyspaceId, partitions)
      this.working = this.measure(table, partitions).finally(() => {
        this.working = undefined
      })
      await this.working
    }
    return numbers.map((number) => this.known.get(number)?.share ?? null)
  }

  private async measure(table: Table, partitions: readonly number[]): Promise<void> {
    const { node, store, ports } = this.parts
    const { partitionBits } = node.view.table
    const { random } = ports
    const beganMs = ports.clock.monotonicMs()
    const measuring = measureTable(table, partitions, { store, random, partitionBits })
    // If a partition is damaged, the earlier result stays until the partition has been rebuilt.
    const size = await measuring.catch(() => undefined)
    const nowMs = ports.clock.monotonicMs()
    const restMs = (nowMs - beganMs) * REST_FACTOR
    this.restUntilMs = Math.max(this.restUntilMs, beganMs) + restMs
    if (size === undefined) return
    const share = [size.bytes, size.cqlPartitions, partitions.length] as const
    this.known.set(table.number, { share, untilMs: nowMs + restMs })
  }

  private ledPartitions(keyspaceId: number): number[] {
    const { view } = this.parts.node
    const { partitionCount } = view.table
    const first = keyspaceNumber(keyspaceId) * partitionCount
    const led: number[] = []
    for (let partition = first; partition < first + partitionCount; partition += 1) {
      if (leadingMember(view, partition) === view.ownIndex) led.push(partition)
    }
    return led
  }
}

/** A size needs a permission, because it reveals writes to rows that the user may not read. */
export function maySeeSize({ permissions }: Login, { keyspaceId, name }: Table): boolean {
  return permissions.has('metrics') || permissions.mayUseTable('read-table', keyspaceId, name)
}

function isShare(value: unknown): value is Share {
  return Array.isArray(value) && value.length === 3 && value.every(Number.isFinite)
}
