import type { DatacenterStatus } from '@cassiopeia/protocol'
import type { Style } from './style'
import { type Column, renderTable } from './table'
import { formatBytes } from './units'

/** On a narrow terminal, the column with the highest `spare` is dropped first. */
const COLUMNS: readonly Column[] = [
  { title: 'DATACENTER' },
  { title: 'REPLICAS' },
  { title: 'ALIVE', align: 'right' },
  { title: 'SERVES' },
  { title: 'LATENCY', align: 'right', spare: 3 },
  { title: 'HINTS', align: 'right' },
  { title: 'SENT', align: 'right', spare: 2 },
  { title: 'RECEIVED', align: 'right', spare: 1 },
]

/** Shows the datacenters as one node sees them. That node's datacenter is marked `*`. Pure. */
export function renderDatacenters(datacenters: readonly DatacenterStatus[], style: Style): string {
  const sizeOf = (bytes: number) => (bytes === 0 ? '-' : formatBytes(bytes))
  const rows = datacenters.map((each) => [
    each.isOwn ? `${each.name} *` : each.name,
    each.isHome ? `${each.factor}, home` : String(each.factor),
    `${each.membersAlive} of ${each.members}`,
    renderServedPartitions(each, style),
    each.latencyMs === null ? '-' : `${each.latencyMs.toFixed(1)}ms`,
    sizeOf(each.hintBytes),
    sizeOf(each.sentBytes),
    sizeOf(each.receivedBytes),
  ])
  return renderTable(COLUMNS, rows, style)
}

/** Shows how many partitions have a live majority of replicas within the datacenter. */
function renderServedPartitions({ partitions }: DatacenterStatus, style: Style): string {
  const { whole, degraded, unavailable } = partitions
  const served = whole + degraded
  if (served + unavailable === 0) return '-'
  if (unavailable > 0) return style.red(`${served} of ${served + unavailable} partitions`)
  const text = `${served} partitions`
  return degraded === 0 ? style.green(text) : style.yellow(`${text}, ${degraded} degraded`)
}
