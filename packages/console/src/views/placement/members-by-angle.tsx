import type { Neighbour } from '../../charts/neighbours'
import { ScrollBox } from '../../parts/scroll-box'

interface MembersByAngleProps {
  readonly neighbours: readonly Neighbour[]
  readonly lit: string | undefined
  readonly onLight: (id: string | undefined) => void
}

/** The star chart's content as a table. */
export function MembersByAngle({ neighbours, lit, onLight }: MembersByAngleProps) {
  const replicas = neighbours.filter(({ isReplica }) => isReplica).length
  const areNearest = neighbours.slice(0, replicas).every(({ isReplica }) => isReplica)
  return (
    <section aria-labelledby="angles-title">
      <h2 id="angles-title">Nodes, nearest first</h2>
      <ScrollBox label="Table of nodes by nearness">
        <table>
          <thead>
            <tr>
              <th scope="col" class="number">
                No.
              </th>
              <th scope="col">Node</th>
              <th scope="col">Rack</th>
              <th scope="col" class="number">
                Angle
              </th>
              <th scope="col">Holds the key</th>
            </tr>
          </thead>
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
        </table>
      </ScrollBox>
      {!areNearest && (
        <p class="quiet">
          Not all of the nearest nodes hold the key: placement also spreads replicas over racks,
          balances the load, and moves as little data as possible.
        </p>
      )}
    </section>
  )
}
