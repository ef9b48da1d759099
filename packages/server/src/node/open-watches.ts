import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  setCellExpiryMs,
  type ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { Standing } from '../paxos/advance'
import type { ClusterView } from '../topology/cluster-view'
import { ExpiryWatch } from '../watch/expiry-watch'
import { Watches } from '../watch/watches'
import type { NodeParts } from './node-parts'

const READ_MS = 2_000
const NOTHING = Buffer.alloc(0)

/** @param view The cluster as the node sees it. Undefined until it has formed. */
export function openWatches(
  { journal, calls, serial, stamper, store, time, ports }: NodeParts,
  view: () => ClusterView | undefined,
): Watches {
  journal.expiries = new ExpiryWatch({ store, timers: ports.timers, clock: ports.clock, view })
  return new Watches(journal, calls, {
    timers: ports.timers,
    view,
    nowMs: () => time.refresh(),
    wallMs: () => ports.clock.wallMs(),
    stampTimeMs: () => stamper.reading.stampTimeMs,
    read: async (key) => cellOf(key, await serial.read(key, time.refresh() + READ_MS)),
  })
}

/** Returns a cell as a plain write would have left it. */
function cellOf(key: Buffer, { value, changed }: Standing): Buffer {
  const bytes = value?.bytes ?? NOTHING
  const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
  const expiryMs = value?.expiryMs ?? 0
  const flags =
    (value === undefined ? CellFlag.tombstone : 0) | (expiryMs > 0 ? CellFlag.expires : 0)
  writeCell(cell, 0, key, bytes, flags, (value?.kind ?? 0) as ValueKind)
  if (expiryMs > 0) setCellExpiryMs(cell, 0, expiryMs)
  Buffer.from(changed, 'hex').copy(cell, CELL_STAMP_AT)
  return cell
}
