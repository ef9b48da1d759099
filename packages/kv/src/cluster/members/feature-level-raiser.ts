import type { Logger } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMap,
  featureLevelOf,
  isFeatureLevel,
  type MapChange,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../topology/cluster-view'
import { LevelCore, type LevelRequest } from '../topology/feature-level-core'
import type { Membership } from '../topology/membership'
import { PeerInterface } from '../topology/peer-interface'
import type { EditQueue } from './edit-queue'

/** The calls that a member serves for the node that raises the feature level. */
export interface LevelPeer {
  /** Stores the feature level in the member's manifest. @returns the level now stored. */
  store(call: { readonly level: number }): Promise<number>
}

/** Enough for a member to write and sync its manifest, even behind another such write. */
const TIMEOUT_MS = 5_000

export const LEVEL_PEERS = new PeerInterface<LevelPeer>({
  store: {
    method: 'feature-level',
    timeoutMs: TIMEOUT_MS,
    isCall: ({ level }) => isFeatureLevel(level),
    isAnswer: isFeatureLevel,
  },
})

export interface LevelRaiserParts {
  readonly membership: Membership
  readonly calls: PeerCalls
  readonly store: Pick<CellStore, 'featureLevel'>
  readonly queue: EditQueue
  readonly logger: Logger
}

/**
 * Raises the cluster's feature level: performs the steps that `LevelCore` decides, both on the Raft
 * leader and on each member.
 */
export class LevelRaiser implements LevelPeer {
  private readonly core = new LevelCore()
  /** By member: the error code of its last failure, so that repeated attempts log it once. */
  private readonly failures = new Map<string, string>()

  constructor(private readonly parts: LevelRaiserParts) {}

  /** Call it regularly while this node is the Raft leader. */
  tick(): void {
    const { changes, features } = this.parts.membership
    const request = this.core.begin(changes.authority.map!, features.announced)
    if (request !== undefined) this.askAll(request)
  }

  async store({ level }: { readonly level: number }): Promise<number> {
    await this.parts.membership.storeLevel(level)
    return this.parts.store.featureLevel
  }

  /**
   * Returns the feature level for the map that `--recover` makes. This node may have stored a
   * higher level than its map has. The lost voters may then have committed that level, and nodes
   * may have used it. So the higher level is kept. The exception is if a live member does not
   * support the level or cannot store it: that proves that the level was never committed.
   *
   * @throws CassioError if a member's answer is lost.
   */
  async levelToRecover({ map }: ClusterView): Promise<number> {
    const { membership, store } = this.parts
    const level = store.featureLevel
    const known = featureLevelOf(map)
    if (level <= known) return known
    const { announced } = membership.features
    const live = map.members.map(({ id }) => id).filter((id) => announced(id) !== undefined)
    if (live.some((id) => announced(id)! < level)) return known
    try {
      await Promise.all(live.map((id) => this.ask(id, level)))
      return level
    } catch (error) {
      const { code } = error as CassioError
      if (code === 'CASSIO_DISK_FULL') return known
      throw error
    }
  }

  private askAll({ level, members }: LevelRequest): void {
    for (const id of members) {
      void this.ask(id, level)
        .catch((error: Error) => this.onFailed(id, level, error))
        .then((stored) => this.core.onAnswer(id, stored))
        .then((change) => change && this.propose(change, members))
    }
  }

  private async ask(id: string, level: number): Promise<number> {
    return this.memberWith(id).store({ level })
  }

  private memberWith(id: string): LevelPeer {
    const { membership, calls } = this.parts
    const { map, ownIndex } = membership.storedView!
    if (id === map.seats[ownIndex]) return this
    const peer = membership.peerOf(id)
    // Another node at the member's address must not confirm in its place.
    if (peer?.nodeId !== id) throw new CassioError('CASSIO_CONNECTION', 'not connected')
    return LEVEL_PEERS.remote(calls, peer)
  }

  private async propose(change: MapChange, confirmed: readonly string[]): Promise<void> {
    const { authority } = this.parts.membership.changes
    try {
      await this.parts.queue.run(async () => {
        const map = authority.map!
        if (featureLevelOf(map) >= featureLevelOf(change)) return
        if (!map.members.every(({ id }) => confirmed.includes(id))) return
        await authority.propose({ ...change, epoch: map.epoch })
      })
    } catch (error) {
      // The map or the leader has changed. The next tick begins a new attempt.
      if (!(error instanceof CassioError)) throw error
    }
  }

  private onFailed(id: string, level: number, error: Error): undefined {
    const { code, message: reason } = error as CassioError
    if (code === 'CASSIO_CLOSED' || this.failures.get(id) === code) return undefined
    this.failures.set(id, code)
    const peer = addressIn(this.parts.membership.storedView!.map, id)
    this.parts.logger.warn('a member has not stored the feature level', {
      peer,
      featureLevel: level,
      reason,
    })
    return undefined
  }
}

function addressIn({ members }: ClusterMap, id: string): string {
  return members.find((member) => member.id === id)?.address ?? id
}
