import { forEachLimited, within } from '@cassiopeia/env'
import { type NodeContext, readVersion } from '@cassiopeia/kv'
import {
  CassioError,
  CELL_STAMP_AT,
  ConsistencyLevel,
  cellKey,
  compareStamps,
  KeySet,
  SQL_SCHEMA_KEY,
  type SqlTerms,
  unpackCells,
} from '@cassiopeia/protocol'
import { HomeChanges } from './home-changes'
import type { NodeView, SqlRequest } from './node-view'

/**
 * Implements the SQL option `after` on nodes outside the home datacenters. The option makes a query
 * see earlier writes, each named by a token. A view (a node's SQLite copy of the tables) normally
 * assumes that it has a write if it has caught up since that write. But a view that follows only
 * its own datacenter can catch up while the write has not yet arrived there. So, for each token:
 *
 * 1. If the view can prove that it has the write, nothing crosses the link to the home.
 * 2. Otherwise the keys that the token lists are *fetched*. They are read in the home at
 *    LOCAL_QUORUM, which stores them in this datacenter. Then the view rereads them, because a
 *    watch does not report an old change that a Paxos round has written again.
 * 3. If the token lists no keys, every key is fetched whose version in the home is missing from the
 *    view (`home-changes`). That includes all old tombstones, because a view forgets deleted rows.
 *    To save reads, a version that this datacenter already has is not read in the home.
 *
 * Afterwards the write is in this datacenter's replicas, so later queries see it too: without
 * `after`, while the link is cut, and in a new view.
 *
 * Rejected: answering from a view that follows the home. The next query would not see the write.
 */

const READS_IN_FLIGHT_MAX = 64
/** The time limit of each step of case 3 above. That work outlives a request that times out. */
const STEP_MS = 10_000
/** The home's changes are followed for this long after the last request that has needed them. */
const IDLE_MS = 600_000

export function hasAfter(params: unknown): boolean {
  return (params as SqlTerms | null | undefined)?.after !== undefined
}

export class AwaitedWrites {
  private home: HomeChanges | undefined
  private homeUsedMs = 0

  /** @param local Returns the view of this datacenter, and opens it if necessary. */
  constructor(
    private readonly node: NodeContext,
    private readonly local: () => NodeView,
  ) {}

  /**
   * Brings the writes of `after` into this datacenter and its view.
   * @returns the request without `after`.
   * @throws CassioError CASSIO_UNAVAILABLE if the home does not answer; as `NodeView.ask`.
   */
  async bring(request: SqlRequest): Promise<SqlRequest> {
    const { after, ...params } = request.params as SqlTerms
    const { deadlineMs } = request
    const findUnproven = async () =>
      (await this.local().ask('unproven', { ...request, params: { after } })).unproven!
    const isUnlisted = (names: readonly string[]) => names.length === 0
    const unproven = await findUnproven()
    const keys: Buffer[] = [...new KeySet(unproven.flat())].map((name) => Buffer.from(name))
    const hasUnlisted = unproven.some(isUnlisted)
    // Reading the schema key fails early if the home is unreachable, so the SDK has time to ask
    // another node. If the home is reachable, a recent write usually arrives during that read.
    if (hasUnlisted) keys.push(SQL_SCHEMA_KEY)
    await this.fetch(keys, () => deadlineMs)
    if (hasUnlisted && (await findUnproven()).some(isUnlisted)) await this.fetchAll(deadlineMs)
    return { ...request, params }
  }

  /** Call it every few seconds. */
  tick(nowMs: number): void {
    if (nowMs - this.homeUsedMs >= IDLE_MS) this.close()
    else this.home?.keepUp()
  }

  /** Stops following the home, until a request needs that again. May be called twice. */
  close(): void {
    this.home?.close()
    this.home = undefined
  }

  private async fetchAll(deadlineMs: number): Promise<void> {
    const { timers, time } = this.node.transport
    this.homeUsedMs = time.refresh()
    this.home ??= new HomeChanges(this.node, (cells) => this.fetchLacking(cells))
    const caughtUp = this.home.catchUp().then(() => true, failWithoutHome)
    if ((await within(timers, Math.max(0, deadlineMs - time.refresh()), caughtUp)) === undefined) {
      const message = 'this datacenter may lack an earlier write, and is still looking for it'
      const advice = 'It keeps looking: try again, or allow more time.'
      throw new CassioError('CASSIO_TIMEOUT', message, { advice })
    }
    // An empty `reread` waits until the view shows the rows that it has received but held back.
    await this.askView('reread', { keys: [] }, deadlineMs)
  }

  private async fetchLacking(cells: Buffer): Promise<void> {
    const nextDeadlineMs = () => this.node.transport.time.refresh() + STEP_MS
    const { lacking } = await this.askView('lacking', { cells }, nextDeadlineMs())
    const names = new KeySet(lacking!.map((key) => key.toString('latin1')))
    const remote: Buffer[] = []
    await forEachLimited(unpackCells(cells).values(), READS_IN_FLIGHT_MAX, async (cell) => {
      const key = cellKey(cell, 0)
      if (names.has(key.toString('latin1')) && !(await this.isStoredHere(cell))) remote.push(key)
    })
    await this.fetch(lacking!, nextDeadlineMs, remote)
  }

  /** Whether a read in this datacenter returns this version or a later one. Never rejects. */
  private async isStoredHere(cell: Buffer): Promise<boolean> {
    const { node } = this
    const { reads } = node.coordinator
    const parts = { reads, time: node.transport.time, view: () => node.view }
    try {
      const local = await readVersion(parts, cellKey(cell, 0), ConsistencyLevel.LOCAL_QUORUM)
      return compareStamps(local, CELL_STAMP_AT, cell, CELL_STAMP_AT) >= 0
    } catch {
      return false
    }
  }

  /**
   * @param nextDeadlineMs Returns the deadline of a step that begins now.
   * @param remote The keys to read in the home. The view then rereads all of `keys`.
   */
  private async fetch(
    keys: readonly Buffer[],
    nextDeadlineMs: () => number,
    remote = keys,
  ): Promise<void> {
    if (keys.length === 0) return
    const { keyService } = this.node
    const [error] = await forEachLimited(remote.values(), READS_IN_FLIGHT_MAX, (key) =>
      keyService.perform(key, { do: 'get' }, nextDeadlineMs(), ConsistencyLevel.LOCAL_QUORUM),
    )
    if (error !== undefined) failWithoutHome(error)
    await this.askView('reread', { keys }, nextDeadlineMs())
  }

  private askView(method: 'lacking' | 'reread', params: object, deadlineMs: number) {
    const login = this.node.access.own
    return this.local().ask(method, { params, form: 'packed', login, what: method, deadlineMs })
  }
}

const CANNOT_FETCH = 'this datacenter may lack an earlier write, and cannot fetch it: '

function failWithoutHome(error: unknown): never {
  const { message, causes } = error as CassioError
  if (message.startsWith(CANNOT_FETCH)) throw error
  const advice = 'Try again when the home can be reached.'
  throw new CassioError('CASSIO_UNAVAILABLE', CANNOT_FETCH + message, { advice, causes })
}
