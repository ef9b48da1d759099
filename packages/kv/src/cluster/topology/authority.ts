import { type Disk, isDiskFull, type Random, type Tuning, tuningOf } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMap,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  invariant,
  type MapChange,
  pack,
  unpack,
} from '@cassiopeia/protocol'
import {
  BrokenInvariant,
  type Configuration,
  type Effect,
  type Event,
  foundingState,
  joiningState,
  Raft,
  type State,
} from '@cassiopeia/raft'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import { asDiskFailure } from '../../base/common/disk-failure'
import { applyChange } from './map-change'
import { foundingVoters, votersOf } from './voters'

/**
 * Raft's timeouts. A tick is one gossip interval, 200 ms by default. So a leader sends heartbeats
 * every second, and is replaced after 2 to 4 seconds of silence.
 */
const HEARTBEAT_TICKS = 5
const ELECTION_TICKS = 10
/** With this many entries or bytes, the log is replaced by a snapshot of the map. */
const ENTRIES_MAX = 64
const ENTRY_BYTES_MAX = 256 * 1024

/** After a write failed on a full disk, it is tried again after this many ticks. */
const RETRY_TICKS = 25

/** `recover` adds this to the term and index. Neither grows this much between recoveries. */
const RECOVERY_STEP = 1_000_000
/** More than a node saves in one run. */
const SAVES_PER_GENERATION = 1e8

export type RaftState = State<Buffer, Buffer>

/** The answer to the call `voter-state`. */
export interface VoterState {
  readonly state: RaftState
  /** The voters of the node's latest configuration, and the next ones during a change. */
  readonly voters: readonly string[]
  /** Whether the state comes from `Authority.recover`, and has committed nothing yet. */
  readonly hasRecovered?: boolean
}

export interface AuthorityOwner {
  /** The newest map that this node has from any source. */
  readonly latest?: ClusterMap | undefined
  /** Called with each committed map. `change` is undefined if the map came from a snapshot. */
  onDecided(map: ClusterMap, change?: MapChange): void
  /** Sends a message to a voter, by id. It may get lost. */
  onRaftMessage(to: string, message: Buffer): void
  /** Whether a voter is in another datacenter. */
  isFar?(id: string): boolean
  /** Called when this node's disk turns out to be an old copy. */
  onOutdated(): void
  onFatal(error: CassioError): void
}

interface Proposal {
  readonly resolve: (map: ClusterMap) => void
  readonly reject: (error: CassioError) => void
}

export interface AuthorityPorts {
  readonly disk: Disk
  readonly random: Random
  readonly tuning?: Tuning | undefined
}

/**
 * Replicates the cluster map between the voters. Each voter runs a Raft node, whose state is stored
 * in one record file:
 *
 * 1. The leader proposes a change, which names the epoch for which it was made.
 * 2. The voters append it to their logs. Raft acknowledges nothing before it is durable.
 * 3. Once a majority has the entry, every voter applies it to its map. If the map is no longer at
 *    that epoch, the change has no effect, and its caller gets CASSIO_STALE_MAP.
 * 4. The owner sends the new map to all members (`onDecided`).
 * 5. When the log is long, the map replaces it as a snapshot.
 *
 * Invariants:
 *
 * - All voters apply the same changes in the same order, so an epoch stands for the same map
 *   everywhere.
 * - Only one change takes effect for each epoch.
 * - A leader proposes only after it has committed an entry of its own term. Then it knows all
 *   earlier changes.
 *
 * Rejected: asking the voters for each read of the map. A node uses the newest map that it knows,
 * and replicas refuse requests that are based on another version of their partition.
 */
export class Authority {
  /** The latest committed map that this voter knows. */
  map: ClusterMap | undefined
  /** Set before `open` if the saved state is lost. The node then takes no part until `adopt`. */
  hasLostState = false
  /** The node's generation. Set before `open`. */
  generation = 0
  private raft: Raft<Buffer, Buffer> | undefined
  /** Pending proposals, keyed by their encoded command. Raft's log holds the same buffer. */
  private readonly proposals = new Map<Buffer, Proposal>()
  private readonly events: Event<Buffer, Buffer>[] = []
  private isStepping = false
  private unsaved: RaftState | undefined
  /** The latest state that Raft wanted to save. */
  private saved: RaftState | undefined
  private writing: Promise<void> | undefined
  /** How many ticks remain until a failed write is tried again. */
  private ticksToWrite = 0
  /** The term of the latest committed entry. */
  private decidedTerm = 0
  private entryCount = 0
  private entryBytes = 0
  private closed = false
  /** True while `recover` replaces the Raft state. The old state must not vote meanwhile. */
  private isRecovering = false
  /** True from `recover` until the next commit. */
  private hasRecovered = false
  private readonly entriesMax: number
  private readonly entriesPerMessage: number

  constructor(
    private readonly nodeId: string,
    private readonly path: string,
    private readonly owner: AuthorityOwner,
    private readonly ports: AuthorityPorts,
  ) {
    const tuning = tuningOf(ports)
    this.entriesMax = tuning.threshold('voters.log-entries', ENTRIES_MAX, 1)
    this.entriesPerMessage = tuning.threshold('voters.message-entries', ENTRIES_MAX, 1)
  }

  /** Continues from the saved state. @throws CassioError CASSIO_CORRUPT. */
  async open(): Promise<void> {
    if (this.hasLostState) return
    const state = await readState(this.ports.disk, this.path)
    if (state?.outdated) this.hasLostState = true
    else if (state !== undefined) this.begin(state)
  }

  /** Starts Raft in a new cluster if this node is one of its first voters. */
  found(map: ClusterMap): void {
    if (this.raft !== undefined || this.hasLostState || map.epoch !== 1) return
    const voters = foundingVoters(map)
    if (voters.includes(this.nodeId)) this.begin(foundingState(voters, encodeClusterMap(map)))
  }

  /** Call this at regular intervals. */
  tick(): void {
    if (this.isRecovering) return
    if (this.raft !== undefined) this.step({ type: 'tick' })
    if (this.ticksToWrite > 0 && --this.ticksToWrite === 0) this.save()
  }

  /**
   * @param from The member that sent the message. It must match the sender in the message.
   * @throws RangeError for a damaged message.
   */
  onMessage(from: string, body: Buffer): void {
    const message = unpack(body) as { from?: unknown } | null
    if (message?.from !== from) throw new RangeError('a Raft message names another sender')
    if (this.isRecovering || this.hasLostState) return
    // A message for a node without state comes from a leader that wants to make it a voter.
    if (this.raft === undefined) this.begin(joiningState(Buffer.alloc(0)))
    this.step({ type: 'message', message })
  }

  /** Whether this node leads, and knows everything that was committed before its term. */
  get isLeader(): boolean {
    const { raft, isRecovering } = this
    return !isRecovering && raft?.role === 'leader' && this.decidedTerm === raft.term
  }

  /** Whether this node has a newer map than its log. Such a leader is deposed, or lacks entries. */
  get isBehind(): boolean {
    return (this.owner.latest?.epoch ?? 0) > (this.map?.epoch ?? 0)
  }

  get isClosed(): boolean {
    return this.closed
  }

  get term(): number {
    return this.raft?.term ?? 0
  }

  /** The id of the node that seems to lead. */
  get leader(): string | undefined {
    return this.raft?.leader
  }

  get voters(): readonly string[] {
    return this.raft?.configuration.voters ?? []
  }

  /** The epoch that this voter confirms, or null: see `confirm-map.ts`. */
  get restingEpoch(): number | null {
    const { map, voters } = this
    if (map === undefined || this.raft?.isAtRest !== true) return null
    const listed = votersOf(map)
    const areListed = listed.length === voters.length && listed.every((id) => voters.includes(id))
    return areListed && !this.isChangingVoters && !this.isRecovering ? map.epoch : null
  }

  /** Whether a change of voters is under way. Another one must wait. */
  get isChangingVoters(): boolean {
    return this.raft?.configuration.next !== undefined
  }

  /**
   * Proposes a change. @returns the map that contains it.
   * @throws CassioError CASSIO_STALE_MAP when the map has changed since the epoch that `change`
   * names; CASSIO_UNAVAILABLE when this node does not lead, or has lost the lead. In the latter
   * case the change may have been made.
   */
  propose(change: MapChange): Promise<ClusterMap> {
    return new Promise((resolve, reject) => {
      if (!this.isLeader || this.isBehind || this.closed) {
        reject(new CassioError('CASSIO_UNAVAILABLE', 'this node does not lead the voters'))
        return
      }
      const command = encodeMapChange(change)
      this.proposals.set(command, { resolve, reject })
      this.step({ type: 'propose', command })
    })
  }

  /** Changes the voters step by step. Call it regularly until the voters are the wanted ones. */
  tendVoters(wanted: readonly string[]): void {
    const { raft } = this
    if (raft === undefined || !this.isLeader || this.isChangingVoters) return
    const { voters, listeners } = raft.configuration
    const newcomers = wanted.filter((id) => !voters.includes(id))
    const isSame = newcomers.length === 0 && wanted.length === voters.length
    if (isSame && listeners.length === 0) return
    const areReady = newcomers.every((id) => listeners.includes(id) && raft.behind(id)! <= 1)
    // Unless most of the wanted voters have all committed entries, the change may never commit.
    // No leader could then be elected without them.
    const current = wanted.filter((id) => raft.behind(id)! <= (raft.isAtRest ? 0 : 1))
    const haveMajority = current.length * 2 > wanted.length
    if (areReady && haveMajority) this.step({ type: 'reconfigure', voters: wanted, listeners: [] })
    else if (newcomers.join() !== listeners.join()) {
      this.step({ type: 'reconfigure', voters, listeners: newcomers })
    }
  }

  /**
   * Replaces the log by this map, and stands for election among the map's voters. Surviving voters
   * follow this node, because its term and its log are ahead of theirs. If the map lists this node
   * as its only voter, the former voters must be unable to elect a leader.
   *
   * The new Raft state is durable before the map is used. Otherwise a crash could leave this node
   * as the map's only voter, with a Raft state that still waits for the lost voters.
   *
   * @throws the disk's error; then nothing has changed.
   */
  async recover(map: ClusterMap): Promise<void> {
    let recovered: RaftState
    this.isRecovering = true
    try {
      await this.writing
      const before = this.saved
      const term = aheadOfVoters(Math.max(this.term, before?.term ?? 0), map)
      const lastIndex = before?.entries.at(-1)?.index ?? before?.snapshot.index ?? 0
      const voters = votersOf(map)
      // Only a voter can stand. A joint configuration makes this node one, and needs the others.
      const next = voters.includes(this.nodeId) ? {} : { next: [this.nodeId] }
      const configuration = { voters, ...next, listeners: [] }
      const data = encodeClusterMap(map)
      const snapshot = { index: aheadOfVoters(lastIndex, map), term, configuration, data }
      const saves = this.savesOfNewState
      const state = { saves, term, vote: null, outdated: false, snapshot, entries: [] }
      await writeRecord(this.ports.disk, this.path, pack({ format: 1, state }))
      recovered = state
    } finally {
      this.isRecovering = false
    }
    this.hasRecovered = true
    // This must come last: the only voter elects itself now, which `isRecovering` would prevent.
    if (!this.closed) this.begin(recovered)
  }

  /** For a voter that has lost its state: see `lost-votes.ts`. Null if this node has none to give. */
  get voterState(): VoterState | null {
    const { raft, saved } = this
    if (raft === undefined || saved === undefined || saved.outdated) return null
    const { voters, next } = raft.configuration
    return { state: saved, voters: [...voters, ...(next ?? [])], hasRecovered: this.hasRecovered }
  }

  /** Continues from this state in place of the lost one. @throws the disk's error. */
  async adopt(given: RaftState): Promise<void> {
    if (!this.hasLostState || this.isRecovering || this.closed) return
    const state = { ...given, saves: this.savesOfNewState }
    // `recover` waits for this write.
    this.writing = writeRecord(this.ports.disk, this.path, pack({ format: 1, state }))
    await this.writing.finally(() => {
      this.writing = undefined
    })
    if (!this.closed && !this.isRecovering) this.begin(state)
  }

  /**
   * The number of a state that replaces this node's own. It is above those of all earlier runs,
   * or else the `RollbackDetector` of another voter would stop this node as an old copy.
   */
  private get savesOfNewState(): number {
    return Math.max(this.saved?.saves ?? 0, this.generation * SAVES_PER_GENERATION)
  }

  close(): void {
    this.closed = true
    this.rejectAll(new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied: 'unknown' }))
  }

  private begin(state: RaftState): void {
    this.hasLostState = false
    this.saved = state
    this.raft = new Raft(
      {
        id: this.nodeId,
        electionTicks: ELECTION_TICKS,
        heartbeatTicks: HEARTBEAT_TICKS,
        entriesPerMessage: this.entriesPerMessage,
        isFar: (id) => this.owner.isFar?.(id) === true,
        random: () => this.ports.random.unit(),
      },
      state,
    )
    this.install(state.snapshot.data)
    // The only voter need not wait for an election timeout.
    const { voters } = this.raft.configuration
    const isAlone = voters.length === 1 && voters[0] === this.nodeId
    for (let ticks = 0; isAlone && ticks <= 2 * ELECTION_TICKS; ticks += 1) this.tick()
  }

  private step(event: Event<Buffer, Buffer>): void {
    this.events.push(event)
    if (this.isStepping) return
    this.isStepping = true
    try {
      for (let next = this.events.shift(); next !== undefined; next = this.events.shift()) {
        for (const effect of this.raft!.step(next)) this.carryOut(effect)
      }
    } catch (error) {
      // The Raft package cannot import `invariant`, so its broken invariants are reported here.
      if (error instanceof BrokenInvariant) invariant(false, error.message)
      throw error
    } finally {
      this.isStepping = false
    }
    if (!this.isLeader && this.proposals.size > 0) {
      const message =
        'another node leads the voters now; the change may have been made: check the members'
      this.rejectAll(new CassioError('CASSIO_UNAVAILABLE', message, { applied: 'unknown' }))
    }
  }

  private carryOut(effect: Effect<Buffer, Buffer>): void {
    switch (effect.type) {
      case 'send':
        this.owner.onRaftMessage(effect.message.to, pack(effect.message))
        return
      case 'commit':
        this.commit(effect.entries)
        return
      case 'install':
        this.install(effect.snapshot.data)
        return
      case 'refused':
        if (effect.reason === 'full') {
          const message = 'too many changes at once'
          this.rejectAll(new CassioError('CASSIO_OVERLOADED', message, { applied: 'unknown' }))
        }
        return
      case 'outdated':
        this.owner.onOutdated()
        return
      case 'save':
        invariant(effect.state.saves > (this.saved?.saves ?? -1), 'states are saved in order')
        this.unsaved = effect.state
        this.saved = effect.state
        if (this.ticksToWrite === 0) this.save()
        return
      case 'accepted':
    }
  }

  private commit(entries: Extract<Effect<Buffer, Buffer>, { type: 'commit' }>['entries']): void {
    for (const entry of entries) {
      this.entryCount += 1
      if (entry.type !== 'command' || this.map === undefined) continue
      this.entryBytes += entry.command.length
      const { map, change } = changed(this.map, entry.command)
      const proposal = this.proposals.get(entry.command)
      this.proposals.delete(entry.command)
      if (map === this.map) {
        const message = `the members have changed meanwhile, at epoch ${map.epoch}: check them again`
        proposal?.reject(new CassioError('CASSIO_STALE_MAP', message))
        continue
      }
      invariant(map.epoch === this.map.epoch + 1, 'each change leads to the next epoch')
      this.map = map
      this.owner.onDecided(map, change)
      proposal?.resolve(map)
    }
    this.decidedTerm = entries.at(-1)!.term
    this.hasRecovered = false
    const isLong = this.entryCount >= this.entriesMax || this.entryBytes >= ENTRY_BYTES_MAX
    if (!isLong || this.map === undefined) return
    this.entryCount = 0
    this.entryBytes = 0
    this.step({ type: 'compact', index: entries.at(-1)!.index, data: encodeClusterMap(this.map) })
  }

  private install(data: Buffer): void {
    if (data.length === 0) return
    this.map = decodeClusterMap(data)
    this.owner.onDecided(this.map)
  }

  private save(): void {
    if (this.unsaved !== undefined) this.writing ??= this.write()
  }

  private async write(): Promise<void> {
    while (this.unsaved !== undefined && !this.closed) {
      const state = this.unsaved
      this.unsaved = undefined
      try {
        await writeRecord(this.ports.disk, this.path, pack({ format: 1, state }))
      } catch (error) {
        this.writing = undefined
        this.onUnwritten(state, error)
        return
      }
      if (!this.closed) this.step({ type: 'saved', saves: state.saves })
    }
    // Nothing is awaited between the last check of `unsaved` and this line, so no state is missed.
    this.writing = undefined
  }

  private onUnwritten(state: RaftState, error: unknown): void {
    if (isDiskFull(error)) {
      // Raft sends nothing before its state is saved. So this node does not vote, but continues to
      // serve requests.
      this.unsaved ??= state
      this.ticksToWrite = RETRY_TICKS
      return
    }
    const failure = asDiskFailure(error, 'the record of the voters cannot be kept')
    if (!this.closed) this.owner.onFatal(failure as CassioError)
  }

  private rejectAll(error: CassioError): void {
    const proposals = [...this.proposals.values()]
    this.proposals.clear()
    for (const { reject } of proposals) reject(error)
  }
}

async function readState(disk: Disk, path: string): Promise<RaftState | undefined> {
  const bytes = await readRecord(disk, path)
  if (bytes === undefined) return undefined
  const record = unpack(bytes) as { format?: unknown; state?: unknown } | null
  if (record?.format !== 1) {
    const message = `${path} has format ${String(record?.format)}, which is of a later version`
    throw new CassioError('CASSIO_CORRUPT', message)
  }
  return record.state as RaftState
}

/**
 * Returns the latest map by a voter's saved Raft state; undefined for other nodes. The map counts
 * as committed only if the node `isAlone`, because no other leader can replace its entries then.
 */
export async function mapOfVoter(
  disk: Disk,
  path: string,
  nodeId: string,
): Promise<{ readonly map: ClusterMap; readonly isAlone: boolean } | undefined> {
  const state = await readState(disk, path)
  if (state === undefined || state.outdated) return undefined
  const map = mapOfLog(state)
  // While further voters are being added, every election still needs the present ones.
  const { voters } = configurationOf(state)
  return map && voters.includes(nodeId) ? { map, isAlone: voters.length === 1 } : undefined
}

/** Returns the map after all entries of a log, committed or not; undefined for an empty log. */
export function mapOfLog({ snapshot, entries }: RaftState): ClusterMap | undefined {
  if (snapshot.data.length === 0) return undefined
  let map = decodeClusterMap(snapshot.data)
  for (const entry of entries) if (entry.type === 'command') map = changed(map, entry.command).map
  return map
}

/** Returns the latest configuration of a log, committed or not. */
export function configurationOf({ snapshot, entries }: RaftState): Configuration {
  return (entries.findLast((entry) => entry.type === 'configuration') ?? snapshot).configuration
}

/**
 * Returns a state whose log is this map, with the map's voters. It depends on the map alone. It is
 * ahead of the states of older maps, and behind the state that `recover` makes from this map.
 */
export function stateOfMap(map: ClusterMap): RaftState {
  const term = aheadOfVoters(0, map) - RECOVERY_STEP / 2
  const configuration = { voters: votersOf(map), listeners: [] }
  const snapshot = { index: term, term, configuration, data: encodeClusterMap(map) }
  return { saves: 0, term, vote: null, outdated: false, snapshot, entries: [] }
}

/**
 * Returns a term or index above that of every other voter. This node's value (`own`) may be 0, or
 * may predate earlier recoveries, which have raised the other voters' values. But each recovery
 * raised the epoch. Earlier releases counted the removed nodes instead, which may be more.
 */
function aheadOfVoters(own: number, { epoch, removed }: ClusterMap): number {
  return Math.max(own + RECOVERY_STEP, 2 * RECOVERY_STEP * (epoch + removed.length))
}

/** Applies a command to the map. Every voter ignores an invalid change in the same way. */
function changed(map: ClusterMap, command: Buffer): { map: ClusterMap; change?: MapChange } {
  try {
    const change = decodeMapChange(command, map)
    return { map: applyChange(map, change), change }
  } catch (error) {
    if (error instanceof RangeError) return { map }
    throw error
  }
}
