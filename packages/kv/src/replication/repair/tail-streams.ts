import { Sleeper, within } from '@cassiopeia/env'
import {
  BoundedMap,
  CassioError,
  cqlPrefixBytes,
  type RepairPull,
  type RepairPulled,
  type RepairTail,
  type RepairTailPage,
  unpackCells,
} from '@cassiopeia/protocol'
import { compareVersions, entryKey, entryOf, entryStampMs } from '@cassiopeia/storage'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { RemoteRate } from '../../base/transport/remote-rate'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { checkReplicas } from '../../cluster/topology/peer-interface'
import { readCell } from '../replica/read-cell'
import { SourceFailure, type Streams } from '../replica/streams'
import { TAILS, type TailPeer } from '../statement-copies/tails/tail-calls'
import { IDLE_MS, TailSource } from '../statement-copies/tails/tail-source'
import { LinkBatches } from './cell-relay'
import { maySalvage } from './salvage'
import { StagedTail, type StagedTailParts } from './staged-tail'

/** A node runs at most this many pulls at a time, and one for each CQL partition. */
const PULLS_MAX = 4
/** The call `pull` answers after this time, even if its stream has not ended. */
const POLL_MS = 1_000
/** The target waits this long before it asks a busy source again. */
const BUSY_MS = 50
/** The results of this many pulls are kept for their callers' next polls. */
const RESULTS_MAX = 256

export interface TailStreamsParts extends StagedTailParts {
  readonly calls: PeerCalls
  readonly remoteRate: RemoteRate
  readonly generation: number
  readonly view: () => ClusterView
  /** Called for each page of a pull. @throws CassioError if the disk has no space for it. */
  readonly admit: (partition: number, bytes: number) => void
}

type Tail = Omit<RepairTail, 'stream' | 'page' | 'bytesMax'>

interface ReceiveOptions {
  /** See `RepairPull.provenMs`. */
  readonly provenMs?: number | undefined
  /** Called after each page. It may delay the next one. */
  readonly onPage: (bytes: number, tookMs: number) => Promise<void> | undefined
  /** Limits the size of the next page from this datacenter. */
  readonly bytesMax?: () => number
}

/**
 * Copies the tails of CQL partitions that are too large for one message (`whole-rule.ts`):
 *
 * 1. The node that has found the missing cells asks the target to pull them, and polls (`copy`).
 * 2. If the target still lacks any, it fetches their tail from the source page by page. All pages
 *    come from one snapshot (`tail-source.ts`).
 * 3. The target stages the pages, and stores them atomically after the last (`staged-tail.ts`).
 *
 * If the source or the target fails before that, the target has none of the tail. A stream outlives
 * its caller, so a read that times out still gets its replica repaired.
 *
 * Rejected: sending the tail in bands of time, the newest first. Each band needs a scan of its own,
 * and any number of writes may share one timestamp.
 */
export class TailStreams implements Streams {
  private readonly source: TailSource
  private readonly link: LinkBatches
  /** The prefixes of the CQL partitions that are being pulled. */
  private readonly running = new Set<string>()
  private readonly results = new BoundedMap<RepairPulled | Error>({ entriesMax: RESULTS_MAX })
  /** The callers that wait for a pull to end, or for a busy source. */
  private readonly sleepers = new Set<Sleeper>()
  private ids = 0
  private isClosed = false

  constructor(private readonly parts: TailStreamsParts) {
    this.source = new TailSource(parts.store, parts.ports.timers)
    this.link = new LinkBatches(parts.remoteRate.bytesPerSecondMax)
  }

  async copy(...[route, cut, isWanted = () => true]: Parameters<Streams['copy']>): Promise<number> {
    const view = this.parts.view()
    const { from = view.ownIndex, to = view.ownIndex } = route
    const target = to === view.ownIndex ? this : TAILS.remote(this.parts.calls, view.peers[to])
    for (let id: string | undefined; isWanted() && !this.isClosed; ) {
      const answer = await target.pull({ ...cut, from, ...(id !== undefined && { id }) })
      const { sourceError } = answer
      if (sourceError !== undefined) throw new SourceFailure(sourceError.code, sourceError.message)
      if (answer.isDone) return answer.bytes ?? 0
      id = answer.id
    }
    throw new CassioError('CASSIO_CLOSED', 'the caller no longer waits for the stream')
  }

  /** Serves a call of `TAILS` from the member at `seat`. */
  serve(view: ClusterView, seat: number, method: string, params: unknown): Promise<unknown> {
    const holds = (partition: number) =>
      partition >= 0 &&
      partition < view.partitionCount &&
      view.rowOf(partition).targets.includes(view.ownIndex)
    const own: TailPeer = {
      pull: (call) => this.pull(call),
      tail: (call) => this.send(view, seat, call),
    }
    return TAILS.serve(own, holds, method, params)!
  }

  async pull(call: RepairPull): Promise<RepairPulled> {
    const { running, results } = this
    this.check(call)
    if (call.entries.length === 0) return { isDone: true }
    const key = entryKey(call.entries[0]!)
    const name = key.toString('latin1', 0, cqlPrefixBytes(key))
    let { id = '' } = call
    if (results.get(id) === undefined) {
      if (!running.has(name) && running.size < PULLS_MAX) {
        id = this.nextId()
        void this.run(id, name, call)
      }
      await this.sleep(POLL_MS)
    }
    const result = results.get(id) ?? { isDone: false, id }
    if (result instanceof Error) throw result
    return result
  }

  /** Steps 2 and 3, for a tail that is known to be needed. @throws SourceFailure, CassioError */
  async receive(from: number, tail: Tail, options: ReceiveOptions): Promise<void> {
    const { provenMs, onPage, bytesMax: wantedBytes = () => Infinity } = options
    const { calls, limits, ports } = this.parts
    const view = this.parts.view()
    const source = TAILS.remote(calls, view.peers[from])
    const isRemote = view.isRemote(from)
    const call = { ...tail, stream: this.nextId(), page: 0, bytesMax: 0 }
    const staged = new StagedTail(this.parts, tail.partition, () => this.check(tail), provenMs)
    try {
      for (let page = 0; ; ) {
        const startedMs = ports.clock.monotonicMs()
        const bytesMax = Math.min(limits.streamBytes, isRemote ? this.link.bytes : wantedBytes())
        const answer = await source.tail({ ...call, page, bytesMax }).catch(SourceFailure.of)
        const tookMs = ports.clock.monotonicMs() - startedMs
        const isFailure = answer instanceof Error
        if (isRemote) this.link.note(isFailure ? 0 : answer.cells.length, tookMs)
        if (isFailure) throw answer
        await staged.add(unpackCells(answer.cells))
        const pause = onPage(answer.cells.length, tookMs)
        // The pause must end before the source releases its idle snapshot.
        if (pause !== undefined) await within(ports.timers, IDLE_MS / 2, pause)
        if (answer.state === 'last') break
        if (answer.state === 'busy') await this.sleep(BUSY_MS)
        else page += 1
      }
      await staged.commit()
    } catch (error) {
      // Lets the source release its snapshot early.
      source.tail(call).catch(() => {})
      throw error
    } finally {
      await staged.close()
    }
  }

  close(): void {
    this.isClosed = true
    this.source.close()
    for (const sleeper of this.sleepers) sleeper.wake()
  }

  private async send(view: ClusterView, seat: number, call: RepairTail): Promise<RepairTailPage> {
    const { local, remoteRate, limits } = this.parts
    // A stream from the start of time needs the proven cells, which a salvage would leave out.
    const isSalvaged = call.fromMs > 0 && maySalvage(view, call.partition)
    const aboveMs = Math.max(call.aboveMs, local.cutoffs.provenOf(call.partition))
    const page = await this.source.page({
      ...call,
      ...(isSalvaged && { isSalvage: true, aboveMs }),
      stream: `${seat} ${call.stream}`,
      bytesMax: Math.min(call.bytesMax, limits.streamBytes),
    })
    if (view.isRemote(seat)) await remoteRate.take(page.cells.length)
    return page
  }

  private async run(id: string, name: string, call: RepairPull): Promise<void> {
    this.running.add(name)
    let bytes = 0
    const onPage = (more: number): undefined => {
      this.parts.admit(call.partition, more)
      bytes += more
    }
    try {
      const tail = await this.neededTail(call)
      if (tail !== undefined) await this.receive(call.from, tail, { ...call, onPage })
      this.results.set(id, { isDone: true, bytes })
    } catch (error) {
      const { code, message } = error as CassioError
      const failed = { isDone: false, sourceError: { code, message } }
      this.results.set(id, error instanceof SourceFailure ? failed : (error as Error))
    }
    this.running.delete(name)
    for (const sleeper of this.sleepers) sleeper.wake()
  }

  /** Returns undefined if this replica has all of the call's entries by now. */
  private async neededTail(call: RepairPull): Promise<Tail | undefined> {
    const { store, local, ports } = this.parts
    const { epoch, partition, entries, isSalvage = false } = call
    const { aboveMs = local.cutoffs.provenOf(partition) } = call
    await store.settled()
    let oldestMs = Number.POSITIVE_INFINITY
    for (const entry of entries) {
      const ms = entryStampMs(entry)
      if (ms <= aboveMs || ms >= oldestMs) continue
      // A key that cannot be read counts as missing.
      const held = await readCell(store, partition, entryKey(entry)).catch(() => undefined)
      if (held === undefined || !(compareVersions(entryOf(held, 0, 0), entry) >= 0)) oldestMs = ms
    }
    if (oldestMs === Number.POSITIVE_INFINITY) return undefined
    if (store.diskFull) throw new CassioError('CASSIO_DISK_FULL', 'the disk is full')
    // A comparison may find older and older cells, page by page. Going back twice as far as needed
    // keeps it from starting a stream for each page.
    const ageMs = Math.ceil(Math.abs(ports.clock.wallMs() - oldestMs))
    const fromMs = call.aboveMs === undefined ? Math.max(1, oldestMs - ageMs) : 0
    return { epoch, partition, key: entryKey(entries[0]!), fromMs, aboveMs, isSalvage }
  }

  private check({ epoch, partition }: Pick<Tail, 'epoch' | 'partition'>): void {
    if (this.isClosed) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    checkReplicas(this.parts.view(), epoch, [partition])
  }

  private nextId(): string {
    this.ids += 1
    return `${this.parts.generation}.${this.ids}`
  }

  private async sleep(ms: number): Promise<void> {
    const sleeper = new Sleeper(this.parts.ports.timers)
    this.sleepers.add(sleeper)
    await sleeper.sleep(ms)
    this.sleepers.delete(sleeper)
  }
}
