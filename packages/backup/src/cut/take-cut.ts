import type { CassioClient } from '@cassiopeia/client'
import { jitteredBackoffMs, type Ports, pause, type Timer } from '@cassiopeia/env'
import {
  CassioError,
  type CutAnswer,
  decodeReadGroups,
  type Keyspace,
  type KeyspaceSchema,
  keyspaceByName,
  keyspaceNumber,
  mayPass,
  PIN_IDLE_MS,
  type ReadGroup,
} from '@cassiopeia/protocol'
import type {
  CellPage,
  CellSource,
  CellsOptions,
  Lineage,
  SavedKeyspace,
} from '../cells/cell-source'
import { BATCH_RECORD_PREFIX, batchRecordsFor, pagesIn, recordsFor } from '../cells/keyspace-cells'
import { type Control, controlOf } from '../common/control'
import type { Cut, CutOptions } from './cut'
import { CutReader } from './cut-reader'
import { PinnedNodes } from './pinned-nodes'

/** Taking a cut (a snapshot of the cluster) fails after this many attempts: about ten seconds. */
const CUT_ATTEMPTS_MAX = 12
/** A keyspace without a quorum is left out only after this many attempts: it may be busy. */
const COMPLETE_ATTEMPTS = 4
const PAUSE_MS_MIN = 50
const PAUSE_MS_MAX = 2_000
/** Generous: a node may wait for a flush, and for the Raft voters before and after the cut. */
const CUT_TIMEOUT_MS = 30_000
const PAGE_TIMEOUT_MS = 15_000
const KEEP_TIMEOUT_MS = 5_000
/** Nodes drop an idle snapshot (a pin). With this interval, five keepalives may be lost. */
const KEEP_EVERY_MS = PIN_IDLE_MS / 6

export type CutPorts = Pick<Ports, 'timers' | 'random'>

/**
 * Takes a cut: makes all nodes pin their stores at one moment. Each attempt pauses writes for at
 * most 100 ms, unless a node is stalled for longer. The caller must close the cut.
 *
 * @throws CassioError CASSIO_UNAVAILABLE if no attempt had a quorum of each partition's replicas;
 * CASSIO_FORBIDDEN without the grant `backup`; CASSIO_NO_KEYSPACE; CASSIO_ABORTED.
 */
export async function takeCut(
  client: CassioClient,
  ports: CutPorts,
  options: CutOptions = {},
): Promise<Cut> {
  const { since, keepsTombstonesFor: to, only, mayLackKeyspaces, signal } = options
  const calls = new CutCalls(controlOf(client), ports, signal)
  try {
    for (let attempt = 1; ; attempt += 1) {
      const mayLack = mayLackKeyspaces && (only !== undefined || attempt > COMPLETE_ATTEMPTS)
      const needsOnly = mayLack ? [only ?? []].flat() : undefined
      const params = { since, to, readsKeyspaces: true, readsTables: true, needsOnly }
      try {
        return new PinnedCut(await calls.call('cut', params, CUT_TIMEOUT_MS), calls, options)
      } catch (error) {
        const { code } = error as CassioError
        if (!mayPass(code) || attempt === CUT_ATTEMPTS_MAX) throw error
      }
      await calls.pause(attempt - 1)
    }
  } catch (error) {
    calls.end()
    throw error
  }
}

/** The calls and pauses of one cut. Closing the cut or the client aborts them, as does `signal`. */
class CutCalls {
  private readonly aborter = new AbortController()
  readonly ended = this.aborter.signal
  private readonly sources: readonly AbortSignal[]

  constructor(
    readonly control: Control,
    readonly ports: CutPorts,
    signal: AbortSignal | undefined,
  ) {
    this.sources = signal === undefined ? [control.ending] : [control.ending, signal]
    for (const source of this.sources) source.addEventListener('abort', this.end)
    if (this.sources.some(({ aborted }) => aborted)) this.end()
  }

  async call<Result>(
    method: 'cut' | 'cut-page' | 'cut-keep',
    params: unknown,
    timeoutMs: number,
    address?: string,
  ): Promise<Result> {
    if (this.ended.aborted) throw aborted()
    return this.control.callOnce(method, params, { timeoutMs, signal: this.ended }, address)
  }

  /** @throws CassioError CASSIO_ABORTED. */
  readonly pause = async (earlierFailures: number): Promise<void> => {
    const { timers, random } = this.ports
    if (this.ended.aborted) throw aborted()
    const ms = jitteredBackoffMs(earlierFailures, PAUSE_MS_MIN, PAUSE_MS_MAX, random.unit())
    await pause(timers, ms, this.ended)
    if (this.ended.aborted) throw aborted()
  }

  readonly end = (): void => {
    for (const source of this.sources) source.removeEventListener('abort', this.end)
    this.aborter.abort()
  }
}

/** Selects the cells of one keyspace whose stamps are above `aboveMs`; -1 selects all. */
interface Block {
  readonly id: number
  readonly aboveMs: number
}

class PinnedCut implements Cut {
  readonly clusterId: string
  readonly partitionBits: number
  readonly featureLevel: number
  readonly takenAtMs: number
  readonly access: Buffer | undefined
  readonly keyspaces: readonly SavedKeyspace[]
  readonly only: string | undefined
  readonly lacking: readonly Keyspace[] | undefined
  readonly cqlSchemas: readonly KeyspaceSchema[] | undefined
  readonly lineage: Lineage
  readonly lacksVoters: boolean
  readonly isRestoring: boolean
  readonly isIncrement: boolean
  readonly fullBecause: string | undefined
  readonly next: Buffer
  readonly heldMs: number
  readonly whole: CellSource
  private readonly wanted: CellSource
  private readonly onlyId: number | undefined
  private readonly id: string
  private readonly reader: CutReader
  private keeping: Timer | undefined
  private closing: Promise<void> | undefined

  constructor(
    answer: CutAnswer,
    private readonly calls: CutCalls,
    { only, continued }: CutOptions,
  ) {
    const { id } = answer
    this.id = id
    this.clusterId = answer.clusterId
    this.partitionBits = answer.partitionBits
    this.featureLevel = answer.featureLevel
    this.takenAtMs = answer.takenAtMs
    this.access = only === undefined ? answer.access : undefined
    this.only = only
    this.lacking = only === undefined ? answer.lacking : undefined
    const nodes = answer.nodes.map((node) => [node.id, node.address] as const)
    this.lineage = { nodes, members: answer.members ?? [] }
    this.lacksVoters = answer.lacksVoters === true
    this.isRestoring = answer.isRestoring === true
    const { keyspaces = [] } = answer
    const known = { keyspaces: keyspaces.map(({ keyspace }) => keyspace) }
    this.onlyId = only === undefined ? undefined : (keyspaceByName(known, only)?.id ?? 0)
    const isRead = (block: Pick<Block, 'id'>) => block.id === (this.onlyId ?? block.id)
    const schemas = answer.cqlSchemas?.filter(({ keyspaceId }) => isRead({ id: keyspaceId }))
    this.cqlSchemas = schemas?.length ? schemas : undefined
    const isContinued = (block: Pick<Block, 'id'>) =>
      continued?.some((each) => each.id === block.id) !== false
    const others = keyspaces
      .filter(({ keyspace }) => !keyspace.isDropped && isRead(keyspace))
      .map(({ keyspace, aboveMs }) => ({ keyspace, aboveMs: isContinued(keyspace) ? aboveMs : -1 }))
    this.keyspaces = others.map(({ keyspace, aboveMs }) => ({ ...keyspace, isWhole: aboveMs < 0 }))
    const first = { id: 0, aboveMs: answer.aboveMs }
    const cells = [
      ...[first].filter(isRead),
      ...others.map(({ keyspace, aboveMs }) => ({ id: keyspace.id, aboveMs })),
    ]
    // Transaction records are few, so those of all keyspaces are read.
    const records = [first, ...keyspaces.map(({ keyspace }) => ({ id: keyspace.id, aboveMs: -1 }))]
    const whole = (blocks: Block[]) => blocks.map((block) => ({ ...block, aboveMs: -1 }))
    this.whole = this.sourceOf(whole(records), whole(cells))
    this.wanted = this.sourceOf(records, cells)
    this.isIncrement = answer.aboveMs >= 0
    this.fullBecause = answer.fullBecause
    this.next = answer.next
    this.heldMs = answer.heldMs
    this.reader = new CutReader({
      nodes: new PinnedNodes(answer.nodes, groupsIn(answer)),
      fetch: (address, page) => calls.call('cut-page', { ...page, id }, PAGE_TIMEOUT_MS, address),
      pause: calls.pause,
    })
    calls.ended.addEventListener('abort', () => this.keeping?.cancel())
    this.keepLater()
  }

  records(): AsyncIterable<CellPage> {
    return this.wanted.records()
  }

  cells(options?: CellsOptions): AsyncIterable<CellPage> {
    return this.wanted.cells(options)
  }

  close(): Promise<void> {
    this.closing ??= this.endPins()
    return this.closing
  }

  private sourceOf(records: readonly Block[], cells: readonly Block[]): CellSource {
    const { partitionBits, keyspaces, onlyId } = this
    const all = () => this.read(records, true, {})
    return {
      partitionBits,
      keyspaces,
      records: onlyId === undefined ? all : () => recordsFor(onlyId, all(), partitionBits),
      cells: (options = {}) => this.readCells(cells, options),
    }
  }

  /** One keyspace with tables also needs the records of the batches that it shares with others. */
  private async *readCells(
    blocks: readonly Block[],
    options: CellsOptions,
  ): AsyncGenerator<CellPage> {
    const { onlyId = 0, partitionBits } = this
    if (onlyId !== 0 && this.cqlSchemas !== undefined) {
      const selection = { ...options, prefix: BATCH_RECORD_PREFIX }
      const records = this.read([{ id: 0, aboveMs: -1 }], false, selection)
      yield* batchRecordsFor(onlyId, records, partitionBits)
    }
    yield* this.read(blocks, false, options)
  }

  private async *read(
    blocks: readonly Block[],
    records: boolean,
    { fromPartition = 0, toPartition = Number.POSITIVE_INFINITY, ...selection }: CellsOptions,
  ): AsyncGenerator<CellPage> {
    const { partitionBits } = this
    for (const { id, aboveMs } of blocks) {
      const first = keyspaceNumber(id) << partitionBits
      const from = Math.max(fromPartition, first)
      const to = Math.min(toPartition, first + 2 ** partitionBits)
      if (from >= to) continue
      const wanted = { ...selection, records, aboveMs, keyspaceId: id || undefined }
      // These partitions may still hold cells of a purged keyspace that had the same number.
      yield* pagesIn(new Set([id]), this.reader.read(wanted, { from, to }), partitionBits)
    }
  }

  /** Keeps the pins alive. Reads would not suffice: they may pause, or skip some nodes. */
  private keepLater(): void {
    const { calls, id } = this
    if (calls.ended.aborted) return
    this.keeping = calls.ports.timers.after(KEEP_EVERY_MS, () => {
      calls.call('cut-keep', { id, isEnd: false }, KEEP_TIMEOUT_MS).catch(() => {})
      this.keepLater()
    })
  }

  private async endPins(): Promise<void> {
    const { calls, id } = this
    calls.end()
    try {
      await calls.control.call('cut-keep', { id, isEnd: true }, { timeoutMs: KEEP_TIMEOUT_MS })
    } catch {
      // The pins time out on the nodes.
    }
  }
}

/** Returns a function that finds the `ReadGroup`s of a partition in any keyspace. */
function groupsIn(answer: CutAnswer): (partition: number) => readonly ReadGroup[] {
  const { partitionBits, keyspaces = [] } = answer
  const blocks = [decodeReadGroups(answer.groups)]
  for (const { keyspace, groups } of keyspaces) {
    blocks[keyspaceNumber(keyspace.id)] =
      typeof groups === 'number' ? blocks[groups]! : decodeReadGroups(groups)
  }
  return (partition) => blocks[partition >>> partitionBits]![partition % 2 ** partitionBits]!
}

function aborted(): CassioError {
  return new CassioError('CASSIO_ABORTED', 'the cut was closed or aborted')
}
