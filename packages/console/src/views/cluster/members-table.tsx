import type { MemberStatus, NodeStatus } from '@cassiopeia/protocol'
import { byAddress } from '../../by-address'
import type { TrafficHistory } from '../../charts/use-traffic'
import { shareOf, stateOf } from '../../cluster-summary'
import { formatBytes, formatCount, formatLatency, NONE, shorten } from '../../format'
import { numeric, Table } from '../../parts/table'
import { titleOf } from './datacenters-table'

interface MembersTableProps {
  readonly status: NodeStatus
  readonly traffic: TrafficHistory
}

export function MembersTable({ status, traffic }: MembersTableProps) {
  const { nodeId } = status
  const members = byAddress(status.members)
  const hasTraffic = traffic.answer !== undefined
  const rowOf = (member: MemberStatus) => {
    const { id, address, rack, state, load, latencyMs } = member
    const rates = traffic.rates.get(id)
    const figures = traffic.answer?.members.find((each) => each.id === id)
    const share = shareOf(member, status)
    return (
      <tr key={id}>
        <th scope="row" class="key">
          {address}
        </th>
        <td>
          <span class={`state ${state}`}>{stateOf(member)}</span>
        </td>
        <td>{rack}</td>
        <td>
          <span class="share">
            <progress value={share} max={1} aria-hidden="true" />
            {Math.round(share * 100)} %
          </span>
        </td>
        <td class="number">{formatCount(load?.keys)}</td>
        <td class="number">{formatBytes(load?.cellBytes)}</td>
        <td class="number">{formatBytes(figures?.residentBytes)}</td>
        <td class="number">{formatBytes(load?.freeBytes)}</td>
        {hasTraffic && (
          <>
            <td class="number">{rates === undefined ? NONE : shorten(rates.reads)}</td>
            <td class="number">{rates === undefined ? NONE : shorten(rates.writes)}</td>
          </>
        )}
        <td class="number">
          {id === nodeId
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
          'Node',
          'State',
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
                <th scope="rowgroup" colSpan={hasTraffic ? 11 : 9}>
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
