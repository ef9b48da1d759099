import type { Disk, Logger } from '@cassiopeia/env'
import {
  type CassioError,
  type ClusterMap,
  machineAddress,
  machinesOf,
  pack,
  unpack,
} from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import type { NodeSettings } from '../../base/common/options'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../topology/cluster-view'
import { haveVotersLostMap } from '../topology/lost-votes'
import { afterLostVoters } from '../topology/map-change'
import type { Membership } from '../topology/membership'
import type { NodeIdentity } from '../topology/node-identity'
import { isOnlyVoter, votersOf } from '../topology/voters'
import { endHoldsAfterLoss } from './backups/tombstone-holds'
import type { LevelRaiser } from './feature-level-raiser'
import { acceptLossCommand, describePastLosses } from './plan/losses'

/** Recovery (`--recover`) waits this long after the start, in case a peer has a newer map. */
const RECOVER_AFTER_MS = 10_000
/** If several nodes have `--recover`, each waits this much longer than the node before it. */
const TURN_MS = 2_000
const RETRY_MS = 10_000
/** Voters that answer get this long to elect a leader. That is several election timeouts. */
const ELECTION_MS = 15_000
const TIMEOUT_MS = 1_000

export interface RecoveryParts {
  readonly settings: Pick<NodeSettings, 'dataDirectory' | 'recover'>
  readonly identity: Pick<NodeIdentity, 'nodeId'>
  readonly membership: Membership
  readonly calls: Pick<PeerCalls, 'call'>
  readonly level: Pick<LevelRaiser, 'levelToRecover'>
  readonly disk: Disk
  readonly time: LoopTime
  readonly logger: Logger
}

/** Records which values of `--recover` have been used, even if nothing was recovered. */
export interface UsedRecovery {
  /** `--recover` without an epoch (the value `true`) has been used. This is never reset. */
  readonly bare: boolean
  /** The epoch last given to `--recover`; 0 for none. A start without the option resets it. */
  readonly epoch: number
}

const UNUSED: UsedRecovery = Object.freeze({ bare: false, epoch: 0 })

/** Returns the record as it is after this value of `recover` has been used. Pure. */
export function afterUse(used: UsedRecovery, recover: boolean | number): UsedRecovery {
  if (recover === true) return { ...used, bare: true }
  return { ...used, epoch: recover === false ? 0 : recover }
}

/**
 * Whether this value has been used. A used value is ignored, so that an option that stays in a
 * settings file does not remove nodes at a later start. Pure.
 */
export function isUsed(used: UsedRecovery, recover: boolean | number): boolean {
  return recover === true ? used.bare : used.epoch === recover
}

/**
 * Implements the option `recover`. When most Raft voters are lost for good, members cannot change,
 * so the lost nodes cannot be replaced either. The node that is started with this option removes
 * the lost voters, and is the only voter from then on.
 *
 * If most voters answer, but no leader works, the node removes no member. It replaces its log by
 * the map, and must win an election. So two such nodes cannot both lead.
 *
 * The node cannot distinguish lost nodes from nodes that start a little later, so an option left in
 * the settings would be dangerous. Therefore each value of the option works only once, and is
 * recorded on disk as used before the node changes anything.
 */
export class VoterRecovery {
  /** The next step; undefined while a step runs, and after the last one. */
  private next: ((view: ClusterView) => Promise<void>) | undefined
  private readonly startedMs: number
  /** When to try again after a failure, by the monotonic clock. */
  private retryAtMs = 0
  private readonly path: string
  private used = UNUSED
  /** Since when the voters have answered without confirming the map of this view. */
  private unconfirmed: { readonly view: ClusterView; readonly sinceMs: number } | undefined
  private catchingUp: Promise<void> | undefined

  constructor(private readonly parts: RecoveryParts) {
    this.startedMs = parts.time.nowMs
    this.path = `${parts.settings.dataDirectory}/recovery`
    this.next = this.begin
  }

  /** Called regularly once there is a cluster map. */
  tick(view: ClusterView): void {
    const { next } = this
    const { time, logger } = this.parts
    if (next === undefined || time.nowMs < this.retryAtMs) return
    this.next = undefined
    next(view).catch((error: Error) => {
      // The disk may be full, and have space later.
      logger.warn('recover has to wait', { reason: error.message })
      this.retryAtMs = time.nowMs + RETRY_MS
      this.next = next
    })
  }

  /**
   * Called while this node leads, and has a newer map than its log. If the logs of most voters
   * lack that map too, they have lost committed changes, as after a restore. The leader then
   * continues from the newer map. Otherwise it would reuse epochs, and undo revocations.
   *
   * It first becomes the only voter through Raft. If it were cut off just after it has continued,
   * the others could otherwise elect a leader that does the same.
   */
  catchUp(view: ClusterView): void {
    this.catchingUp ??= this.stepToward(view)
      // The next tick tries again.
      .catch(() => {})
      .finally(() => {
        this.catchingUp = undefined
      })
  }

  private async stepToward(view: ClusterView): Promise<void> {
    const { membership, calls, identity, logger } = this.parts
    const { authority } = membership.changes
    const { epoch } = view.map
    const logged = authority.map!.epoch
    if (epoch <= logged || authority.isChangingVoters || membership.latest !== view.map) return
    if (!(await haveVotersLostMap(authority, view, calls))) return
    if (!authority.isLeader || authority.isChangingVoters || membership.latest !== view.map) return
    const voters = [identity.nodeId]
    if (authority.voters.join() === identity.nodeId) {
      await authority.recover(afterLostVoters(view.map, { epoch, voters }))
      logger.warn('the voters have lost changes, and continue from the newest map', { epoch })
    } else if (authority.isBehind) authority.tendVoters(voters)
  }

  private readonly begin = async ({ map }: ClusterView): Promise<void> => {
    const { disk, settings, logger } = this.parts
    const { recover } = settings
    this.used = await readUsed(disk, this.path)
    if (recover === false) {
      if (this.used.epoch !== 0) await this.persistUsed()
      return
    }
    if (!isUsed(this.used, recover)) {
      this.next = this.recoverInTurn
      return
    }
    const { epoch } = map
    logger.warn('recover is ignored: it has been used before', {
      advice:
        'Remove it from the settings. If most voters are lost for good now, start ' +
        (recover === epoch ? 'once without it, then again with it.' : `with --recover ${epoch}`),
    })
  }

  private readonly recoverInTurn = async (view: ClusterView): Promise<void> => {
    const { time, identity, logger, membership, settings } = this.parts
    const live = view.everyone.filter(
      (seat) => seat === view.ownIndex || (view.isLive(seat) && !view.memberAt(seat)!.lane),
    )
    const waitMs = RECOVER_AFTER_MS + live.indexOf(view.ownIndex) * TURN_MS
    if (time.nowMs < this.startedMs + waitMs) {
      this.next = this.recoverInTurn
      return
    }
    if (!isUsed(this.used, settings.recover)) await this.persistUsed()
    if (membership.storedView !== view) {
      this.next = this.recoverInTurn
      return
    }
    const { map } = view
    const { recover } = settings
    const voters = votersOf(map)
    const answers = (seat: number) => view.isLive(seat) || view.awaitsMapOf(view.peers[seat])
    const lost = voters.filter((id) => !answers(view.seatOf(id)))
    // Once most voters have answered, a later silence removes nobody: they may be restarting.
    const isMostLost = lost.length * 2 >= voters.length && this.unconfirmed === undefined
    // The only voter may wait for a dead member: see `relearnVotes`.
    const isWaiting = isOnlyVoter(map, identity.nodeId) && membership.changes.authority.hasLostState
    const leader = isMostLost || isWaiting ? 'none' : await this.findLeader(view)
    if (leader !== 'none') {
      if (leader === 'unknown') this.next = this.recoverInTurn
      else logger.warn('nothing to recover: most voters answer', { voters: voters.length })
      return
    }
    if (recover !== true && recover !== map.epoch) {
      const advice = `If most voters are lost for good, start with --recover ${map.epoch}`
      logger.warn('recover is ignored: it is for another epoch', { epoch: recover, advice })
      return
    }
    const featureLevel = await this.parts.level.levelToRecover(view)
    if (membership.storedView !== view) {
      this.next = this.recoverInTurn
      return
    }
    if (!isMostLost && !isWaiting) {
      const next = afterLostVoters(map, { epoch: map.epoch, featureLevel })
      await membership.changes.authority.recover(next)
      logger.warn('the voters have no leader, and continue from the map of this node')
      return
    }
    // A lost voter takes the other lanes of its machine along, unless one of them answers.
    const isLive = (id: string) => answers(view.seatOf(id))
    const members = [...machinesOf(map.members).values()].flatMap((lanes) => {
      const rest = lanes.filter(({ id }) => !lost.includes(id))
      return rest.length === lanes.length || rest.some(({ id }) => isLive(id)) ? rest : []
    })
    const change = { epoch: map.epoch, members, voters: [identity.nodeId], featureLevel }
    const recovered = afterLostVoters(map, { ...change, ...endHoldsAfterLoss(map) })
    await membership.changes.authority.recover(recovered)
    const addresses = lost.map((id) => addressIn(map, id))
    logRecovery(logger, recovered, addresses)
  }

  /**
   * Finds out whether a leader works. It does if the voters confirm the map, or the map changes.
   * Returns 'none' once most voters have answered for `ELECTION_MS` without either.
   */
  private async findLeader(view: ClusterView): Promise<'works' | 'none' | 'unknown'> {
    const { membership, calls, time } = this.parts
    const { authority } = membership.changes
    const ask = (seat: number) =>
      seat === view.ownIndex
        ? authority.restingEpoch
        : calls.call(view.peers[seat], 'resting-epoch', {}, TIMEOUT_MS).catch(() => undefined)
    const epochs = await Promise.all(votersOf(view.map).map((id) => ask(view.seatOf(id))))
    const isMost = (some: readonly unknown[]) => 2 * some.length > epochs.length
    this.unconfirmed ??= { view, sinceMs: time.nowMs }
    const hasChanged = membership.latest !== this.unconfirmed.view.map
    if (hasChanged || isMost(epochs.filter((each) => each === view.map.epoch))) return 'works'
    // The voters that have not answered may have a leader.
    if (!isMost(epochs.filter((each) => each !== undefined))) return 'works'
    return time.nowMs < this.unconfirmed.sinceMs + ELECTION_MS ? 'unknown' : 'none'
  }

  private async persistUsed(): Promise<void> {
    const used = afterUse(this.used, this.parts.settings.recover)
    await writeRecord(this.parts.disk, this.path, pack(used))
    this.used = used
  }
}

async function readUsed(disk: Disk, path: string): Promise<UsedRecovery> {
  try {
    const bytes = await readRecord(disk, path)
    return bytes === undefined ? UNUSED : (unpack(bytes) as UsedRecovery)
  } catch (error) {
    // The file is damaged, so `--recover` without an epoch counts as used. The operator can still
    // name the epoch.
    if ((error as CassioError).code === 'CASSIO_CORRUPT') return { bare: true, epoch: 0 }
    throw error
  }
}

function logRecovery(logger: Logger, map: ClusterMap, lost: readonly string[]): void {
  const losses = describePastLosses(map)
  const headless = [...machinesOf(map.members).values()].flatMap(([first]) =>
    first!.lane ? machineAddress(first!) : [],
  )
  logger.warn('this node decides on members from now on; lost voters are removed', {
    lost,
    losses: losses ?? 'none',
    advice:
      headless.length > 0
        ? `Once lane 0 has joined again, type: cassio members --add ${headless.join(' ')} --accept-loss`
        : `To continue with what is left, type: ${acceptLossCommand(map)}`,
  })
}

function addressIn({ members }: ClusterMap, nodeId: string): string {
  return members.find(({ id }) => id === nodeId)?.address ?? nodeId
}
