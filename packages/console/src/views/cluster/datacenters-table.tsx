import type { DatacenterStatus, MoveProgress } from '@cassiopeia/protocol'
import { serviceOf, stepsIn } from '../../cluster-summary'
import { formatBytes, formatLatency, NONE } from '../../format'
import { numeric, Table } from '../../parts/table'

interface DatacentersTableProps {
  readonly datacenters: readonly DatacenterStatus[]
  readonly move: MoveProgress | null
}

const FIGURES = ['Replicas', 'Nodes up', 'Latency from here', 'Hints for it', 'Sent', 'Received']

/** The datacenters, and this node's traffic with each. */
export function DatacentersTable({ datacenters, move }: DatacentersTableProps) {
  return (
    <section aria-labelledby="datacenters-title">
      <h2 id="datacenters-title">Datacenters</h2>
      <Table
        label="Table of datacenters"
        class="datacenters"
        columns={['Datacenter', 'With its own replicas', ...FIGURES.map(numeric)]}
      >
        <tbody>
          {datacenters.map((each) => {
            const { state, text } = serviceOf(each)
            const steps = stepsIn(each.name, move)
            return (
              <tr key={each.name}>
                <th scope="row">{titleOf(each)}</th>
                <td>
                  <span class={`state ${state}`}>{text}</span>
                  {steps !== '' && <div class="steps">{steps}</div>}
                </td>
                <td class="number">{each.factor}</td>
                <td class="number">
                  {each.membersAlive} of {each.members}
                </td>
                <td class="number">{formatLatency(each.latencyMs)}</td>
                <td class="number">{formatBytes(each.hintBytes)}</td>
                <td class="number">{each.isOwn ? NONE : formatBytes(each.sentBytes)}</td>
                <td class="number">{each.isOwn ? NONE : formatBytes(each.receivedBytes)}</td>
              </tr>
            )
          })}
        </tbody>
      </Table>
    </section>
  )
}

/** Such as 'east (home, here)'. */
export function titleOf({ name, isHome, isOwn }: DatacenterStatus): string {
  const notes = [isHome && 'home', isOwn && 'here'].filter(Boolean)
  return notes.length === 0 ? name : `${name} (${notes.join(', ')})`
}
