import { MapConfirmations } from '../cluster/topology/confirm-map'
import type { Membership } from '../cluster/topology/membership'
import type { ReadCoordinator } from '../replication/coordinator/read-coordinator'
import { ExpiryWatch } from '../replication/watch/expiry-watch'
import { feedReads } from '../replication/watch/feed-reads'
import { Watches } from '../replication/watch/watches'
import type { CollectionReader } from '../services/keys/collection-reader'
import type { NodeParts } from './node-parts'

export function openWatches(
  { settings, journal, calls, serial, stamper, store, time, ports }: NodeParts,
  reads: Pick<ReadCoordinator, 'get'>,
  collections: CollectionReader,
  membership: Pick<Membership, 'view' | 'changes'>,
): Watches {
  const view = () => membership.view
  const { memory } = settings
  const { timers, clock } = ports
  journal.expiries = new ExpiryWatch({ store, timers, clock, view }, memory.limits.watchExpiries)
  const { authority } = membership.changes
  const nowMs = () => time.refresh()
  const confirmations = new MapConfirmations({ authority, calls }, nowMs, () =>
    watches.onMapConfirmed(),
  )
  const watches: Watches = new Watches(journal, calls, memory, {
    timers,
    random: ports.random,
    tuning: ports.tuning,
    view,
    rowsBetween: (fromEpoch, toEpoch) => membership.changes.history.rowsBetween(fromEpoch, toEpoch),
    confirmedMs: (given, neededMs) => confirmations.confirmedMs(given, neededMs),
    nowMs,
    wallMs: () => clock.wallMs(),
    stampTimeMs: () => stamper.reading.stampTimeMs,
    statementMsMax: settings.respTimeoutMs + 1_000,
    isTooLarge: (header) => collections.isTooLarge(header),
    readsAt: (level) => feedReads(level, { serial, reads, collections, time, view: () => view()! }),
  })
  return watches
}
