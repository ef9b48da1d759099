/**
 * Migrates a cluster whose stored map is below `FEATURE_LEVEL_MIN`. This release lacks the
 * protocols of such levels, so it never serves by such a map.
 *
 * 1. A node that starts with an old map admits only peers that announce `FEATURE_LEVEL_MAX`
 *    (`levelRefusal`). Links, gossip and Raft run. The services get no map, as on a node that has
 *    not joined yet, and callers get `notMigrated`.
 * 2. Once most voters run this release, they elect a leader. Its first change raises the level.
 * 3. Each member stores the level in its manifest, then stores the map, and then begins to serve.
 *    A member that starts later gets the map from its peers.
 *
 * No data file is rewritten: every reader of old files stays, and merges convert old SSTables.
 *
 * Unlike `LevelCore`, the migration does not wait for all members. That is safe because no node of
 * an earlier release is connected to one of this release: such a node is cut off, as by a network
 * partition, until it is upgraded. A machine that is upgraded alone keeps its level, and can go
 * back: it finds no leader, or it is the only voter and waits for a second machine.
 */
import {
  CassioError,
  type ClusterMap,
  FEATURE_LEVEL_MAX,
  FEATURE_LEVEL_MIN,
  featureLevelOf,
  needsMigration,
  PREVIOUS_RELEASE,
} from '@cassiopeia/protocol'
import type { Authority } from '../authority'
import type { ClusterView } from '../cluster-view'

interface MigratedMembership {
  readonly storedView: ClusterView | undefined
  readonly changes: { readonly authority: Authority }
}

/** The cures for voters that are lost or have lost changes. An old map may need them too. */
interface Recovery {
  tick(view: ClusterView): void
  catchUp(view: ClusterView): void
}

export class MapMigration {
  private isProposing = false

  /** @param isForced The node has `--recover`, so the other machines may be lost for good. */
  constructor(
    private readonly membership: MigratedMembership,
    private readonly recovery: Recovery,
    private readonly isForced: boolean,
  ) {}

  /** Call it regularly while the node has no map to serve by. */
  tick(): void {
    const { storedView: view, changes } = this.membership
    const { authority } = changes
    if (view === undefined) return
    this.recovery.tick(view)
    if (!authority.isLeader || this.isProposing) return
    if (authority.isBehind) this.recovery.catchUp(view)
    else if (needsMigration(authority.map) && (this.isForced || !isAlone(view))) {
      void this.propose(authority)
    }
  }

  private async propose(authority: Authority): Promise<void> {
    const { epoch, voters: listed } = authority.map!
    // A first map does not list its voters, and every later map must.
    const voters = listed.length > 0 ? listed : authority.voters
    this.isProposing = true
    try {
      await authority.propose({ epoch, voters, featureLevel: FEATURE_LEVEL_MAX })
    } catch (error) {
      // The map or the leader has changed. The next tick tries again.
      if (!(error instanceof CassioError)) throw error
    } finally {
      this.isProposing = false
    }
  }
}

/** Whether the cluster has other machines, and none of them answers. */
function isAlone(view: ClusterView): boolean {
  const others = view.everyone.filter((seat) => !view.isOnOwnMachine(seat))
  return others.length > 0 && !others.some((seat) => view.isLive(seat))
}

/** The error for all requests until the map is migrated. It names the members that are missing. */
export function notMigrated(view: ClusterView): CassioError {
  const away = view.everyone
    .filter((seat) => !view.isLive(seat))
    .map((seat) => view.addressOf(seat))
  const awaited = away.length > 0 ? `; waiting for ${away.join(', ')}` : ''
  return new CassioError(
    'CASSIO_UNAVAILABLE',
    `the data is of an earlier release, and is migrated once most nodes run this version${awaited}`,
    {
      advice:
        'Start all nodes with this version. If most are lost for good, start one with --recover.',
    },
  )
}

/** @throws CassioError CASSIO_CONFIG if the node's `featureLevelMax` forbids a needed migration. */
export function checkMayMigrate(map: ClusterMap | undefined, featureLevelMax: number): void {
  if (!needsMigration(map) || featureLevelMax === FEATURE_LEVEL_MAX) return
  throw new CassioError(
    'CASSIO_CONFIG',
    `the cluster has feature level ${featureLevelOf(map)}, so this version must migrate it to ` +
      `${FEATURE_LEVEL_MAX}, but featureLevelMax is ${featureLevelMax}`,
    {
      advice:
        'Start all nodes without --feature-level-max. To keep a way back, first let ' +
        `${PREVIOUS_RELEASE} raise the feature level to ${FEATURE_LEVEL_MIN}.`,
    },
  )
}
