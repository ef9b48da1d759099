import type { KeyspaceInfo, KeyspaceList } from '@cassiopeia/protocol'
import { formatBytes, formatSpan, NONE, plural } from '../../format'
import { numeric, Table } from '../../parts/table'
import { usePoll } from '../../parts/use-poll'

/** Sizes are polled less often than the status, because all nodes have to measure them. */
const SIZES_EVERY_MS = 30_000

export function KeyspacesTable({ keyspaces }: { readonly keyspaces: readonly KeyspaceInfo[] }) {
  const measured = usePoll<KeyspaceList>('/v1/keyspaces?sizes=true', SIZES_EVERY_MS, true).answer
  return (
    <section aria-labelledby="keyspaces-title">
      <h2 id="keyspaces-title">Keyspaces</h2>
      <Table
        label="Table of keyspaces"
        class="keyspaces"
        columns={[
          'Keyspace',
          'State',
          'Replicas',
          'Consistency',
          'Time to live',
          numeric('Size of one copy'),
          'Quota',
        ]}
      >
        <tbody>
          {keyspaces.map((each) => {
            const { id, name, level, ttlMs, quotaBytes } = each
            const bytes = each.bytes ?? measured?.keyspaces.find((one) => one.id === id)?.bytes
            return (
              <tr key={id}>
                <th scope="row">{name}</th>
                <td>{stateOf(each)}</td>
                <td>{replicasOf(each)}</td>
                <td>{level ?? NONE}</td>
                <td>{formatSpan(ttlMs)}</td>
                <td class="number">{formatBytes(bytes)}</td>
                <td>
                  <span class="share">
                    {quotaBytes !== null && (
                      <progress value={bytes ?? 0} max={quotaBytes} aria-hidden="true" />
                    )}
                    {formatBytes(quotaBytes)}
                  </span>
                </td>
              </tr>
            )
          })}
        </tbody>
      </Table>
    </section>
  )
}

function stateOf({ isDropped, bytes = 0, quotaBytes, movingPartitions }: KeyspaceInfo): string {
  if (isDropped) return 'Dropped'
  if (quotaBytes !== null && bytes > quotaBytes) return 'Over its quota'
  return movingPartitions > 0 ? `${plural(movingPartitions, 'partition')} to move` : 'In use'
}

function replicasOf({ factors, home, replicationFactor }: KeyspaceInfo): string {
  if (factors === null) return String(replicationFactor)
  return Object.entries(factors)
    .map(([name, factor]) => `${factor} in ${name}${home?.includes(name) ? ' (home)' : ''}`)
    .join(', ')
}
