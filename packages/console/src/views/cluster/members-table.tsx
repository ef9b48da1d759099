import type { NodeStatus } from '@cassiopeia/protocol'
import { byAddress } from '../../by-address'
import type { TrafficHistory } from '../../charts/use-traffic'
import {
  lanesOf,
  type Machine,
  machinesIn,
  shareOf,
  slownessOf,
  stateOf,
} from '../../cluster-summary'
import { formatBytes, formatCount, formatLatency, NONE, shorten } from '../../format'
import { numeric, Table } from '../../parts/table'
import { titleOf } from './datacenters-table'

interface MembersTableProps {
  readonly status: NodeStatus
  readonly traffic: TrafficHistory
}

export function MembersTable({ status, traffic }: MembersTableProps) {
  const { nodeId } = status
  const members = byAddress(machinesIn(status))
  const hasLanes = status.machines !== undefined
  const hasTraffic = traffic.answer !== undefined
  const rowOf = (member: Machine) => {
    const { id, address, rack, state, load, latencyMs, memberIds = [id] } = member
    const total = (read: (id: string) => number | null | undefined) => {
      const known = memberIds.flatMap((each) => read(each) ?? [])
      return known.length === 0 ? undefined : known.reduce((sum, each) => sum + each)
    }
    const reads = total((lane) => traffic.rates.get(lane)?.reads)
    const writes = total((lane) => traffic.rates.get(lane)?.writes)
    const residentBytes = total(
      (lane) => traffic.answer?.members.find((each) => each.id === lane)?.residentBytes,
    )
    const share = shareOf(member, status)
    const slowness = slownessOf(member, status)
    const mark = state === 'alive' && slowness !== '' ? 'stale' : state
    return (
      <tr key={id}>
        <th scope="row" class="key">
          {address}
        </th>
        <td>
          <span class={`state ${mark}`}>{stateOf(member, slowness)}</span>
        </td>
        {hasLanes && <td>{lanesOf(member)}</td>}
        <td>{rack}</td>
        <td>
          <span class="share">
            <progress value={share} max={1} aria-hidden="true" />
            {Math.round(share * 100)} %
          </span>
        </td>
        <td class="number">{formatCount(load?.keys)}</td>
        <td class="number">{formatBytes(load?.cellBytes)}</td>
        <td class="number">{formatBytes(residentBytes)}</td>
        <td class="number">{formatBytes(load?.freeBytes)}</td>
        {hasTraffic && (
          <>
            <td class="number">{reads === undefined ? NONE : shorten(reads)}</td>
            <td class="number">{writes === undefined ? NONE : shorten(writes)}</td>
          </>
        )}
        <td class="number">
          {memberIds.includes(nodeId)
            ? 'this node'
            : formatLatency(latencyMs > 0 && state === 'alive' ? latencyMs : null)}
        </td>
      </tr>
    )
  }
  return (
    <section aria-labelledby="members-title">
      <h2 id="members-title">Members</h2>
      <Table
        label="Table of members"
        class="members"
        columns={[
          hasLanes ? 'Machine' : 'Node',
          'State',
          hasLanes && 'Lanes',
          'Rack',
          'Share of the data',
          ...['Keys (estimate)', 'Data', 'Memory', 'Free disk'].map(numeric),
          hasTraffic && numeric('Reads/s'),
          hasTraffic && numeric('Writes/s'),
          numeric('Latency'),
        ]}
      >
        {status.datacenters === undefined ? (
          <tbody>{members.map(rowOf)}</tbody>
        ) : (
          status.datacenters.map((each) => (
            <tbody key={each.name}>
              <tr class="group">
                <th scope="rowgroup" colSpan={(hasTraffic ? 11 : 9) + Number(hasLanes)}>
                  {titleOf(each)}
                </th>
              </tr>
              {members.filter(({ datacenter }) => datacenter === each.name).map(rowOf)}
            </tbody>
          ))
        )}
      </Table>
    </section>
  )
}
