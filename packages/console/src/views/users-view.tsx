import type { UserLine } from '../api/answers'
import { showKey } from '../api/key-name'
import { formatCount, NONE } from '../format'
import { ProblemNote } from '../parts/problem-note'
import { Table } from '../parts/table'
import { usePoll } from '../parts/use-poll'
import { Refusals } from './refusals'

const EVERY_MS = 5_000

/** The users with their grants, and the latest refusals. */
export function UsersView() {
  const { answer, problem } = usePoll<{ users: readonly UserLine[] }>('/v1/users', EVERY_MS, true)
  return (
    <>
      <h1>Users</h1>
      <p class="lead">
        <code>cassio users add NAME</code> adds a user, and{' '}
        <code>cassio grant NAME write PREFIX</code> gives it keys. The user default has the secret,
        and may do everything.
      </p>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer?.users.length === 0 && <p class="empty">There are no other users yet.</p>}
      {answer !== undefined && answer.users.length > 0 && (
        <Table
          label="Table of users"
          columns={['Name', 'State', 'Logs in by', 'Grants', 'Limits on each node']}
        >
          <tbody>
            {answer.users.map((user) => (
              <UserRow key={user.name} user={user} />
            ))}
          </tbody>
        </Table>
      )}
      <Refusals />
    </>
  )
}

function UserRow({ user }: { readonly user: UserLine }) {
  const { name, isEnabled, passwords, byCertificate, grants, withheld } = user
  const { connections, requestsPerSecond } = user.limits ?? {}
  const limits = [
    connections && `connections: ${formatCount(connections)}`,
    requestsPerSecond && `requests a second: ${formatCount(requestsPerSecond)}`,
  ]
  const ways = [passwords > 0 && 'password', byCertificate && 'certificate', 'token']
  return (
    <tr>
      <th scope="row">{name}</th>
      <td>
        <span class={`state ${isEnabled ? '' : 'silent'}`}>
          {isEnabled ? 'enabled' : 'disabled'}
        </span>
      </td>
      <td>{ways.filter(Boolean).join(', ')}</td>
      <td>
        {grants.length === 0 ? (
          NONE
        ) : (
          <ul class="grants">
            {grants.map(({ kind, prefix, keyspace }) => (
              <li key={JSON.stringify([kind, prefix, keyspace])}>
                {kind} {prefix === '' && <span class="quiet">all</span>}
                {prefix !== undefined && <span class="key">{showKey(prefix)}</span>}
                {keyspace !== undefined && <span class="quiet"> in {keyspace}</span>}
              </li>
            ))}
            {withheld.length > 0 && <li class="quiet">withheld: {withheld.join(', ')}</li>}
          </ul>
        )}
      </td>
      <td>{limits.filter(Boolean).join(', ') || NONE}</td>
    </tr>
  )
}
