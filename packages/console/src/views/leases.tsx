import type { ListedLease } from '@cassiopeia/protocol'
import { useState } from 'preact/hooks'
import { askJson } from '../api/ask'
import { inKeyspace } from '../api/keyspace'
import { formatCount, formatSpan } from '../format'
import { useKeyspace } from '../parts/keyspace-choice'
import { ProblemNote } from '../parts/problem-note'
import { Table } from '../parts/table'
import { useAnswer } from '../parts/use-answer'

/** The answer to `GET /v1/leases`. Its fencing tokens are written in decimal. */
interface LeasesPage {
  readonly leases: readonly ListedLease[]
  readonly more: boolean
}

/** Lists the leases whose names the user may write. The list is reloaded when `reload` changes. */
export function Leases({ prefix, reload }: { readonly prefix: string; readonly reload: number }) {
  const keyspace = useKeyspace()
  const [after, setAfter] = useState('')
  const query = `prefix=${encodeURIComponent(prefix)}&after=${encodeURIComponent(after)}`
  const { answer, problem } = useAnswer(
    (signal) => askJson<LeasesPage>(inKeyspace(keyspace, `/v1/leases?${query}`), { signal }),
    [query, reload],
  )
  return (
    <section aria-labelledby="leases-title">
      <h2 id="leases-title">Leases</h2>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer?.leases.length === 0 && <p>There are no leases whose names you may write.</p>}
      {answer !== undefined && answer.leases.length > 0 && (
        <Table
          label="Table of leases"
          columns={['Lease', 'State', 'Held by user', 'Keys', 'Time to live', 'Fence']}
        >
          <tbody>
            {answer.leases.map(({ name, state, user, keys, ttlMs, fence }) => (
              <tr key={name}>
                <th scope="row" class="key">
                  {name}
                </th>
                <td>{state}</td>
                <td>{user}</td>
                <td>{formatCount(keys)}</td>
                <td>{formatSpan(ttlMs)}</td>
                <td class="key">{fence}</td>
              </tr>
            ))}
          </tbody>
        </Table>
      )}
      {(after !== '' || answer?.more) && (
        <nav class="pages" aria-label="Pages of leases">
          <button type="button" disabled={after === ''} onClick={() => setAfter('')}>
            First
          </button>
          <button
            type="button"
            disabled={!answer?.more}
            onClick={() => setAfter(answer!.leases.at(-1)!.name)}
          >
            Next
          </button>
        </nav>
      )}
    </section>
  )
}
