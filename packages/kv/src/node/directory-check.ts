import { type Ports, systemCode, unlessMissing } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMap,
  DEFAULT_KEYSPACE,
  encodeClusterMap,
  keyspaceAt,
  laneAddress,
  machinesOf,
  pack,
  unpack,
} from '@cassiopeia/protocol'
import {
  type CellStore,
  damageOfRecord,
  LogDamage,
  readRecord,
  removeIfThere,
  syncDirectory,
  WatermarkedDisk,
  writeRecord,
} from '@cassiopeia/storage'
import { type NodeSettings, ownMachineAddress } from '../base/common/options'
import type { NodeTls } from '../base/transport/node-tls'
import { joinParamsOf } from '../cluster/members/join'
import { isAloneInGroup } from '../cluster/members/rebalance/row-moves'
import { mapOfVoter } from '../cluster/topology/authority'
import { ClusterView, type Row } from '../cluster/topology/cluster-view'
import { DiskMark } from '../cluster/topology/disk-mark'
import { Joining } from '../cluster/topology/joining'
import {
  clusterMapPath,
  type IdentityRecord,
  leastMarkGeneration,
  readIdentity,
  writeIdentity,
} from '../cluster/topology/node-identity'
import { isSameMap, ProvisionalMap } from '../cluster/topology/provisional-map'
import { isOnlyVoter } from '../cluster/topology/voters'
import type { RepairState } from '../replication/repair/repair-state'
import { damageOfPromises } from '../replication/replica/promise-log'
import { endAcceptance, noteReported, reportedIn } from './acceptance'
import { findLostId, readIntactMap } from './lost-identity'
import { ACCEPT_FILE, SetAside } from './set-aside'
import { SpareSpace } from './spare-space'

/**
 * What a node may have forgotten. 'replicas': cells, Paxos promises or repair cutoffs. 'votes': its
 * state as a Raft voter. 'map': the latest cluster map. 'starts': its generation and its mark.
 */
export type Loss = 'replicas' | 'votes' | 'map' | 'starts'

/** The payload of the record file `losses`. */
export interface LossRecord {
  readonly losses: readonly Loss[]
  readonly cause?: string
  /** The partitions to rebuild, and the epoch at which they were listed. Absent at first: all. */
  readonly replicas?: {
    readonly partitions: readonly number[]
    readonly epoch: number
    readonly total: number
  }
  /** Until `replicas` is listed: the partitions that are not rebuilt, as after an accepted loss. */
  readonly kept?: readonly number[]
  /** When an operator last accepted a loss of replicas. */
  readonly acceptedMs?: number
  /** Whether an operator has accepted the loss 'votes'. */
  readonly areVotesAccepted?: boolean
  /** With the loss 'map': the file `cluster-map` has a `ProvisionalMap`. */
  readonly isMapProvisional?: boolean
  /** The least generation and mark with which the node starts. */
  readonly floor?: { readonly generation: number; readonly mark: number }
}

/** The files that are checked at each start, and what is lost with each. */
const LOSSES: Readonly<Record<string, readonly Loss[]>> = Object.freeze({
  identity: ['starts'],
  'cluster-map': ['map'],
  raft: ['votes'],
  MANIFEST: ['replicas'],
  promises: ['replicas'],
  repair: ['replicas'],
  'repair-keyspaces': ['replicas'],
  keyspaces: ['replicas'],
  losses: ['replicas', 'votes', 'starts'],
  // The node continues above its newest cell, and by the clocks of the others.
  clock: [],
  // Without it, the node assumes that any tombstone may have been purged.
  purged: [],
})

/** These steps pass what the other nodes have seen. If they do not, the node is refused again. */
const GENERATION_STEP = 10_000
const MARK_STEP = 10_000_000
/** An accepted start waits this long for the leader's map. That is more than an election takes. */
const LEADER_WAIT_MS = 10_000
const RECOVER_ADVICE =
  'If the other voters can never be a majority again, stop this node and keep its directory. ' +
  'Then restart another one with --recover, and follow its status.'
const OF_STORE = /^\d{16}\./

/**
 * Makes a damaged data directory fit for a start. `SelfRepair` does the rest while the node runs.
 *
 * 1. Each file is checked by its checksums and its watermark (`DiskMark`).
 * 2. If the cluster map is lost, the Raft leader's is fetched. By an old map, the node would delete
 *    partitions that it holds now. The only voter finds the map in its own Raft state. After an
 *    acceptance any voter does, if no leader answers: see `ProvisionalMap`.
 * 3. If no other node has what is lost, the start fails, and nothing is changed. The
 *    operator's acceptance then covers only these *only copies*, and all the rest is rebuilt.
 *    Without only copies it covers everything, since it answers a rebuild that cannot end.
 * 4. The losses are recorded, and only then are the damaged files set aside. So after a crash the
 *    next start finds either the damage or the record.
 */
export class DirectoryCheck {
  record: LossRecord = { losses: [] }
  readonly aside: SetAside
  private readonly directory: string
  /** Whether the stored watermarks are still true, so that the next start may use them too. */
  keepsWatermarks = false
  /** Set if this start has taken a map that may not be committed. */
  provisional: ProvisionalMap | undefined
  private isAccepted = false
  /** The losses that were reported before this start. An acceptance covers no others. */
  private reported: ReadonlySet<string> = new Set()
  private isManifestLost = false
  private hasLogDamage = false

  private constructor(
    private readonly settings: NodeSettings,
    /** The node's ports from now on. Their disk notes watermarks. */
    readonly ports: Ports,
    private readonly tls: NodeTls | undefined,
    readonly mark: DiskMark,
    /** Stands in for a damaged `identity`, until `save` has written that file again. */
    private standIn: IdentityRecord | undefined,
  ) {
    this.directory = settings.dataDirectory
    this.aside = new SetAside(ports.disk, this.directory, ports.clock.wallMs())
  }

  /** @throws CassioError CASSIO_CORRUPT if the node cannot repair itself; system errors. */
  static async run(
    settings: NodeSettings,
    ports: Ports,
    tls: NodeTls | undefined,
  ): Promise<DirectoryCheck> {
    const { dataDirectory } = settings
    const address = ownMachineAddress(settings)
    const lostId = await findLostId(ports.disk, dataDirectory, settings.advertise)
    const nodeId = lostId ?? (await readIdentity(ports.disk, dataDirectory))?.nodeId
    const mark = await DiskMark.open(`${dataDirectory}/mark`, ports.disk, nodeId)
    const { members, replicationFactor, partitionBits } = settings
    const founding = { address, members, replicationFactor, partitionBits }
    const generation = mark.storedGeneration
    const standIn = lostId === undefined ? undefined : { ...founding, nodeId: lostId, generation }
    const disk = new WatermarkedDisk(ports.disk, mark.watermarks)
    const check = new DirectoryCheck(settings, { ...ports, disk }, tls, mark, standIn)
    await check.checkFiles()
    mark.raise(check.record.floor?.mark ?? 0)
    return check
  }

  /** Calls `open`, and again without a damaged segment of the commit log and those after it. */
  async openStore(open: () => Promise<CellStore>): Promise<CellStore> {
    for (let previous = ''; ; ) {
      try {
        return await open()
      } catch (error) {
        if (!(error instanceof LogDamage) || error.finding === previous) throw error
        previous = error.finding
        this.hasLogDamage = !error.isOnlyShort
        await this.recover(error.finding, ['replicas'], async () => {
          this.mark.watermarks.byName.delete('commit-log')
          if (error.isOnlyShort && this.isAccepted) return
          await this.aside.move('/commit-log', (name) => OF_STORE.test(name) && name >= error.file)
        })
      }
    }
  }

  /**
   * Whether the store may have lost cells without knowing it. A start that crashes before `finish`
   * leaves this true for the next start.
   */
  get mayHaveLostCells(): boolean {
    const { losses, replicas } = this.record
    return this.isAccepted || (losses.includes('replicas') && replicas === undefined)
  }

  /** Called once the store is open. An operator's acceptance holds for this start alone. */
  async finish(state: Pick<RepairState, 'markIncomplete' | 'save'>, nodeId: string): Promise<void> {
    const map = this.isAccepted ? await readIntactMap(this.ports.disk, this.directory) : undefined
    if (map !== undefined && this.record.acceptedMs !== undefined) {
      const view = new ClusterView(map, nodeId, new Map())
      for (const each of this.record.kept ?? ownPartitions(view)) state.markIncomplete(each)
      await state.save()
    }
    await this.endAcceptance()
  }

  /** Whether an operator's acceptance covers damaged blocks. */
  get areBlocksAccepted(): boolean {
    return this.isAccepted && (this.reported.has('blocks') || this.reported.has('replicas'))
  }

  /** Lets a later acceptance cover these losses. If the disk refuses, they are reported again. */
  noteReported(losses: readonly (Loss | 'blocks')[]): Promise<void> {
    return noteReported(this.ports.disk, this.directory, losses).catch(() => {})
  }

  endAcceptance(): Promise<void> {
    return endAcceptance(this.ports.disk, this.directory)
  }

  /** Records the losses. While there are any, earlier releases refuse the directory. */
  async save(record: LossRecord): Promise<void> {
    const { disk } = this.ports
    await writeRecord(disk, `${this.directory}/losses`, pack(record))
    // A record with a list of replicas only reports progress.
    if (record.replicas === undefined) {
      const identity = await this.readIdentity()
      await writeIdentity(disk, this.directory, identity!, record.losses.length > 0)
      this.standIn = undefined
    }
    this.record = record
  }

  private async checkFiles(): Promise<void> {
    const { directory, mark } = this
    const { disk } = this.ports
    const names = (await unlessMissing(disk.list(directory))) ?? []
    const isMember = names.includes('cluster-map')
    this.isAccepted = names.includes(ACCEPT_FILE)
    const identity = await this.readIdentity()
    if (identity === undefined && !names.includes('MANIFEST') && (await this.hasStoreFiles())) {
      const message = `${directory} has lost its files, but its folders still have data`
      const advice = `Move ${directory} away and keep it. Then start with --join and --add, or restore a backup if no other node has the data.`
      throw new CassioError('CASSIO_CORRUPT', message, { advice })
    }
    // A later run has changed the files without storing watermarks, as an earlier release does.
    // A start on a full disk writes neither file, so the watermarks still count after it.
    const isStale = identity === undefined || mark.storedGeneration < leastMarkGeneration(identity)
    if (isStale) mark.watermarks.byName.clear()
    // `PurgeRecord` removes its file when the disk is full.
    const isPurgedGone = !names.includes('purged') && mark.watermarks.byName.delete('purged')
    this.keepsWatermarks = !isStale && !isPurgedGone
    const damages = new Map<string, string>()
    if (isMember && names.includes('commit-log') && !names.includes('MANIFEST')) {
      if (!isStale || (await this.hasStoreFiles())) damages.set('MANIFEST', 'it is missing')
    }
    for (const name of Object.keys(LOSSES)) {
      const check = name === 'promises' ? damageOfPromises : damageOfRecord
      const damage = await check(disk, `${directory}/${name}`)
      if (damage !== undefined) damages.set(name, damage)
    }
    if (this.standIn !== undefined && !damages.has('identity'))
      damages.set('identity', 'it is missing')
    if (names.includes('losses') && !damages.has('losses')) {
      this.record = unpack((await readRecord(disk, `${directory}/losses`))!) as LossRecord
    }
    // A lost map may be the reason why `findLostId` has asked for the acceptance.
    const withId = this.standIn === undefined ? [] : ['map']
    this.reported = new Set([...reportedIn(names), ...this.record.losses, ...withId])
    const mayAccept = this.isAccepted && identity !== undefined
    // A salvage may have crashed before its acceptance. The loss may then include only copies.
    const isUnjudged = this.mayHaveLostCells && !this.isAccepted && this.record.kept === undefined
    const isPending = isUnjudged || this.record.losses.includes('map')
    if (damages.size === 0 && !isPending && !mayAccept) return
    this.isManifestLost = damages.has('MANIFEST')
    const causes = [...damages].map(
      ([name, damage]) => `${directory}/${name} is damaged: ${damage}`,
    )
    const losses = [...damages.keys()].flatMap((name) => LOSSES[name]!)
    await this.recover(causes.join('; ') || (this.record.cause ?? ''), losses, async () => {
      // Only the manifest says which of the store's files count.
      for (const folder of damages.has('MANIFEST') ? (['/commit-log', '/tables'] as const) : []) {
        await this.aside.move(folder, (name) => OF_STORE.test(name))
        mark.watermarks.byName.delete('commit-log')
      }
      const rewritten = ['identity', 'cluster-map', 'losses']
      await this.aside.move('', (name) => damages.has(name) && !rewritten.includes(name))
    })
  }

  private async hasStoreFiles(): Promise<boolean> {
    for (const folder of ['commit-log', 'tables']) {
      const names = await unlessMissing(this.ports.disk.list(`${this.directory}/${folder}`))
      if (names?.some((name) => OF_STORE.test(name))) return true
    }
    return false
  }

  private async readIdentity(): Promise<IdentityRecord | undefined> {
    return this.standIn ?? readIdentity(this.ports.disk, this.directory)
  }

  /** Steps 2 to 4, under the directory's lock. */
  private async recover(
    cause: string,
    found: readonly Loss[],
    setAside: () => Promise<void>,
  ): Promise<void> {
    const { directory, ports } = this
    this.keepsWatermarks = false
    const spare = new SpareSpace(directory, ports)
    const lock = await spare
      .use(() => ports.disk.lock(`${directory}/LOCK`))
      .catch((error) => {
        if (systemCode(error) !== 'ELOCKED') throw error
        throw new CassioError('CASSIO_LOCKED', `the store in ${directory} is in use`)
      })
    try {
      if (this.isAccepted && found.some((loss) => loss !== 'starts' && !this.reported.has(loss))) {
        this.isAccepted = false
        await removeIfThere(ports.disk, `${directory}/${ACCEPT_FILE}`)
        await syncDirectory(ports.disk, directory)
        ports.logger.warn(`${ACCEPT_FILE} is deleted, because this damage is new`, { cause })
      }
      const { isAccepted } = this
      const losses = new Set([...this.record.losses, ...found])
      const identity = await this.readIdentity()
      if (identity === undefined) throw new CassioError('CASSIO_CORRUPT', cause)
      const intact = await readIntactMap(this.ports.disk, this.directory)
      const wasProvisional = this.record.isMapProvisional === true && this.provisional === undefined
      const stored = wasProvisional ? undefined : intact
      const logged =
        losses.has('map') && !losses.has('votes')
          ? await mapOfVoter(ports.disk, `${directory}/raft`, identity.nodeId)
          : undefined
      // If most voters have lost their maps, no leader will answer.
      const mayUseLog = logged?.isAlone || wasProvisional || (isAccepted && stored === undefined)
      const voted = mayUseLog ? logged?.map : undefined
      const takeMap = () => {
        if (voted === undefined) return this.fetchMap(cause, identity, stored, canAccept)
        if (logged!.isAlone) return voted
        // The log may be old, or end with a change that a later leader has overruled.
        return this.fetchMap(cause, identity, stored, true, LEADER_WAIT_MS).catch(() => voted)
      }
      const canAccept = stored !== undefined || logged !== undefined
      const needsMap =
        losses.delete('map') &&
        this.provisional === undefined &&
        (voted !== undefined || !isAccepted || stored === undefined)
      if (needsMap) await this.noteReported(found)
      const map = needsMap ? await takeMap() : stored
      if (needsMap && map === voted && !logged!.isAlone) this.provisional = new ProvisionalMap(map!)
      if (this.provisional !== undefined) losses.add('map')
      // By a wrong map, the node may have deleted partitions that it holds.
      if (wasProvisional && !(intact && isSameMap(intact, map!))) {
        found = [...found, 'replicas']
        losses.add('replicas')
      }
      // A node that has joined was not given the cluster's layout.
      if (this.standIn !== undefined && map !== undefined && this.settings.members.length === 0) {
        const { partitionBits, replicationFactor } = map
        this.standIn = { ...identity, partitionBits, replicationFactor }
      }
      const floor = losses.delete('starts') ? this.floorAfter(identity) : this.record.floor
      const view = map && new ClusterView(map, identity.nodeId, new Map())
      const { replicas, kept }: Partial<LossRecord> = found.includes('replicas') ? {} : this.record
      const own = view !== undefined && losses.has('replicas') ? ownPartitions(view) : []
      // If a start has accepted a loss and crashed, the next one must find the same only copies.
      const doubted = replicas
        ? without(own, without(own, replicas.partitions))
        : without(own, isAccepted ? [] : kept)
      const onlyCopies = doubted.filter((each) => isOnlyCopy(view!, view!.rowOf(each)))
      const hasOnlyVotes = map === undefined || isOnlyVoter(map, identity.nodeId)
      const isRefused =
        map === undefined
          ? losses.size > 0
          : onlyCopies.length > 0 || (losses.has('votes') && hasOnlyVotes)
      const storeMap = async () => {
        await this.aside.move('', (name) => name === 'cluster-map' && stored === undefined)
        await writeRecord(ports.disk, clusterMapPath(directory), encodeClusterMap(map!))
      }
      if (isRefused && !isAccepted) {
        // Neither a salvage nor the start that accepts the loss waits for a map.
        if (needsMap && !wasProvisional) await spare.use(storeMap)
        await this.noteReported(found)
        throw this.refusal(cause, map && keyspacesOf(map, onlyCopies))
      }
      // A single replica that is moving here could never be rebuilt once its move has ended.
      const isReplicated = (each: number) => view!.rowOf(each).factor > 1
      const rebuilt = isRefused ? without(doubted, onlyCopies).filter(isReplicated) : []
      const isLossAccepted =
        isAccepted && losses.has('replicas') && rebuilt.length < (doubted.length || 1)
      const acceptedMs = isLossAccepted ? Math.floor(ports.clock.wallMs()) : this.record.acceptedMs
      if (isAccepted && rebuilt.length === 0) losses.delete('replicas')
      if (isAccepted && map === undefined) losses.delete('votes')
      // `relearnVotes` makes a new state also after an acceptance, but then waits for fewer nodes.
      const wereVotesAccepted = this.record.areVotesAccepted && !found.includes('votes')
      const areVotesAccepted = wereVotesAccepted || (isAccepted && !isRefused)
      const scope = isAccepted
        ? { kept: without(own, rebuilt) }
        : { ...(replicas && { replicas }), ...(kept && { kept }) }
      await spare.use(async () => {
        if (needsMap && this.provisional === undefined) await storeMap()
        await this.save({
          losses: [...losses],
          cause,
          ...(losses.has('replicas') && scope),
          ...(floor && { floor }),
          ...(this.provisional && { isMapProvisional: true }),
          ...(losses.has('votes') && areVotesAccepted && { areVotesAccepted }),
          ...(acceptedMs !== undefined && { acceptedMs }),
        })
        // After a crash, a provisional map must not be there without its record.
        if (needsMap && this.provisional !== undefined) await storeMap()
      })
      await setAside()
      const event = isAccepted ? 'the damage is accepted' : 'the node repairs itself'
      ports.logger.error(`the data directory is damaged; ${event}`, {
        cause,
        lost: [...losses].join(),
      })
    } finally {
      await lock.release()
    }
  }

  private floorAfter({ generation }: IdentityRecord): LossRecord['floor'] {
    const known = Math.max(generation, this.mark.storedGeneration)
    // A damaged identity does not explain a low mark, so the peers must still notice an old copy.
    const step = this.standIn === undefined || this.record.losses.includes('starts') ? MARK_STEP : 0
    return { generation: known + GENERATION_STEP, mark: this.mark.value + step }
  }

  /** Waits until the Raft leader answers. @throws CassioError CASSIO_CLOSED after `waitMs`. */
  private async fetchMap(
    cause: string,
    identity: IdentityRecord,
    stored: ClusterMap | undefined,
    canAccept: boolean,
    waitMs?: number,
  ): Promise<ClusterMap> {
    const { settings, ports } = this
    const listed = stored?.members.map(({ address }) => address) ?? []
    const seeds = new Set([...settings.join, ...settings.members, ...listed])
    seeds.delete(identity.address)
    if (settings.lane !== undefined) {
      seeds.add(laneAddress(identity.address, settings.lane.index === 0 ? 1 : 0))
    }
    if (seeds.size === 0) {
      const advice =
        'Start the node with --join and the address of another member, or restore a backup.'
      throw new CassioError('CASSIO_CORRUPT', cause, { advice })
    }
    ports.logger.warn('the node needs the cluster map of the other members', {
      cause,
      ...(waitMs === undefined && { advice: canAccept ? this.acceptAdvice : RECOVER_ADVICE }),
    })
    const joining = new Joining({ ...settings, join: [...seeds] }, ports, this.tls)
    const limit =
      waitMs === undefined ? undefined : ports.timers.after(waitMs, () => joining.close())
    try {
      const { map } = await joining.find()
      if (!map.seats.includes(identity.nodeId)) {
        const message = `the cluster map does not know this node: it was removed, or --join names another cluster (${cause})`
        const advice = `Move ${this.directory} away and keep it. Then start with an empty directory.`
        throw new CassioError('CASSIO_IDENTITY', message, { advice })
      }
      // Two machines have one voter. If that is this node, no leader will answer.
      if (
        stored !== undefined &&
        isOnlyVoter(stored, identity.nodeId) &&
        machinesOf(map.members).size <= 2
      ) {
        throw this.refusal(cause)
      }
      // The leader answers a member's join with its whole map, and changes nothing.
      const {
        address = identity.address,
        machine,
        lane,
        cores,
        labels,
      } = map.members.find(({ id }) => id === identity.nodeId) ?? {}
      const params = joinParamsOf({ ...settings, lane: undefined, labels }, identity.nodeId)
      const asLane = lane !== undefined && { lane, cores, ...(machine && { machine }) }
      return await joining.join({ ...params, address, ...asLane })
    } finally {
      limit?.cancel()
      joining.close()
    }
  }

  private refusal(cause: string, keyspaces: readonly string[] = []): CassioError {
    const names = `, in keyspace${keyspaces.length > 1 ? 's' : ''} ${keyspaces.join(', ')}`
    const message = `${cause}. This node has the only copy of some data${keyspaces.length > 0 ? names : ''}, so nothing was changed`
    const advice =
      this.isManifestLost && keyspaces.length > 0
        ? `To recover the data from the other files, type this and start the node again: cassio salvage ${this.directory}`
        : this.hasLogDamage
          ? `To keep the later writes of its log, run cassio salvage ${this.directory} --set-aside after the next start. ${this.acceptAdvice}`
          : this.acceptAdvice
    return new CassioError('CASSIO_CORRUPT', message, { advice })
  }

  get acceptAdvice(): string {
    return `To go on without what is damaged, type this and start the node again: touch ${this.directory}/${ACCEPT_FILE}`
  }
}

/** A datacenter's only replica counts too: its latest writes may not have left it. */
export function isOnlyCopy(view: ClusterView, row: Row): boolean {
  const own = view.ownIndex
  const isOther = (seat: number) => seat !== own && view.memberAt(seat) !== undefined
  return (
    row.holders.includes(own) &&
    (!row.holders.some(isOther) || isAloneInGroup(row, own, row.sites?.of))
  )
}

export function hasOnlyCopy(view: ClusterView): boolean {
  return view.allRows.some((row) => isOnlyCopy(view, row))
}

/** The partitions that the node holds or is joining. */
export function ownPartitions(view: ClusterView): number[] {
  const all = [...view.map.versions.keys()]
  return all.filter((partition) => view.rowOf(partition).targets.includes(view.ownIndex))
}

function keyspacesOf(map: ClusterMap, partitions: readonly number[]): string[] {
  const numbers = new Set(partitions.map((partition) => partition >>> map.partitionBits))
  return [...numbers].flatMap((number) =>
    number === 0 ? DEFAULT_KEYSPACE : (keyspaceAt(map, number)?.name ?? []),
  )
}

export function without(all: readonly number[], others: readonly number[] = []): number[] {
  const excluded = new Set(others)
  return all.filter((each) => !excluded.has(each))
}
