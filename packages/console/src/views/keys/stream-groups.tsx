import { readGroups } from '../../api/items'
import { escapeKey, type KeyName, showKey } from '../../api/key-name'
import { formatCount, plural } from '../../format'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { numeric, Table } from '../../parts/table'
import { useAnswer } from '../../parts/use-answer'

const GROUPS_SHOWN = 200

/** The consumer groups of a stream. They are read again when `etag` changes. */
export function StreamGroups({ name, etag }: { readonly name: KeyName; readonly etag: string }) {
  const keyspace = useKeyspace()
  const { answer, problem } = useAnswer((signal) => readGroups(keyspace, name, signal), [etag])
  const more = (answer?.length ?? 0) - GROUPS_SHOWN
  return (
    <section aria-labelledby="groups-title">
      <h3 id="groups-title">Consumer groups</h3>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer?.length === 0 && <p>This stream has no groups.</p>}
      {answer !== undefined && answer.length > 0 && (
        <Table
          label="Table of groups"
          columns={[
            'Group',
            numeric('Consumers'),
            numeric('Pending'),
            numeric('Not delivered'),
            'Last delivered',
          ]}
        >
          <tbody>
            {answer.slice(0, GROUPS_SHOWN).map((group) => (
              <tr key={escapeKey(group.name)}>
                <th scope="row" class="key">
                  {showKey(group.name)}
                </th>
                <td class="number">{formatCount(group.consumers)}</td>
                <td class="number">{formatCount(group.pending)}</td>
                <td class="number">{formatCount(group.lag)}</td>
                <td class="key">{group['last-delivered-id']}</td>
              </tr>
            ))}
          </tbody>
        </Table>
      )}
      {more > 0 && <p class="quiet">And {plural(more, 'more group')}.</p>}
    </section>
  )
}
