import type { Neighbour } from '../../charts/neighbours'
import { numeric, Table } from '../../parts/table'

interface MembersByAngleProps {
  readonly neighbours: readonly Neighbour[]
  /** The id of the member that is highlighted in the star chart. */
  readonly lit: string | undefined
  readonly onLight: (id: string | undefined) => void
}

/** Lists the members of `StarChart`, by the angle from the partition to their nearest vector. */
export function MembersByAngle({ neighbours, lit, onLight }: MembersByAngleProps) {
  const replicas = neighbours.filter(({ isReplica }) => isReplica).length
  const areNearest = neighbours.slice(0, replicas).every(({ isReplica }) => isReplica)
  return (
    <section aria-labelledby="angles-title">
      <h2 id="angles-title">Nodes, nearest first</h2>
      <Table
        label="Table of nodes by nearness"
        columns={[numeric('No.'), 'Node', 'Rack', numeric('Angle'), 'Holds the key']}
      >
        <tbody>
          {neighbours.map(({ member, angle, isReplica }, i) => {
            const { id, address, rack } = member
            const isLit = id === lit
            return (
              <tr key={id} class={isReplica ? 'selected' : ''}>
                <td class="number">{i + 1}</td>
                <th scope="row">
                  <button
                    type="button"
                    class="plain key"
                    aria-pressed={isLit}
                    title="Show all its vectors"
                    onClick={() => onLight(isLit ? undefined : id)}
                  >
                    {address}
                  </button>
                </th>
                <td>{rack}</td>
                <td class="number">{angle.toFixed(1)}°</td>
                <td>{isReplica ? 'yes' : 'no'}</td>
              </tr>
            )
          })}
        </tbody>
      </Table>
      {!areNearest && (
        <p class="quiet">
          Not all of the nearest nodes hold the key: placement also spreads replicas over racks,
          balances the load, and moves as little data as possible.
        </p>
      )}
    </section>
  )
}
