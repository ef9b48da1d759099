import { useState } from 'preact/hooks'
import { type KeyName, showKey } from '../../api/key-name'
import { DEFAULT_KEYSPACE } from '../../api/keyspace'
import { formatCount, formatLatency, formatTime, NONE } from '../../format'
import { numeric, Table } from '../../parts/table'
import { usePoll } from '../../parts/use-poll'

const EVERY_MS = 5_000
const FIRST_SHOWN = 10

/** The answer to `GET /v1/slow-requests`. */
interface SlowRequests {
  readonly limitMs: number | null
  readonly missing: readonly string[]
  readonly requests: readonly {
    readonly node: string
    readonly id: number
    readonly atMs: number
    readonly tookMs: number
    readonly verb: string
    readonly level: string
    readonly outcome: string
    readonly keyspace?: string
    /** The key, or only its beginning if it is long. */
    readonly key?: KeyName
  }[]
}

/** The latest slow requests of all nodes. */
export function SlowLog() {
  const { answer } = usePoll<SlowRequests>('/v1/slow-requests', EVERY_MS, true)
  const [isWhole, setWhole] = useState(false)
  if (answer === undefined) return null
  const { limitMs, missing, requests } = answer
  const shown = isWhole ? requests : requests.slice(0, FIRST_SHOWN)
  return (
    <section aria-labelledby="slow-log-title">
      <h2 id="slow-log-title">Slow log</h2>
      <p class="lead">
        {limitMs === null
          ? 'This node logs no slow requests, because its option slowRequestMs is 0.'
          : `${shown.length === 0 ? 'No' : 'These'} requests took ${formatLatency(limitMs)} or more.`}
        {missing.length > 0 && ` The requests of ${missing.join(', ')} are missing.`}
      </p>
      {shown.length > 0 && (
        <Table
          label="Table of slow requests"
          class="slow-log"
          columns={['Time', 'Node', numeric('Took'), 'Request', 'Consistency', 'Outcome', 'Key']}
        >
          <tbody>
            {shown.map(({ node, id, atMs, tookMs, verb, level, outcome, keyspace, key }) => (
              <tr key={`${node} ${id}`}>
                <td class="time">{formatTime(atMs)}</td>
                <td class="key">{node}</td>
                <td class="number">{formatLatency(tookMs)}</td>
                <td>{verb}</td>
                <td>{level}</td>
                <td>{outcome}</td>
                <td>
                  <span class="preview">
                    {keyspace && keyspace !== DEFAULT_KEYSPACE && (
                      <span class="kind">{keyspace}</span>
                    )}
                    {key === undefined ? NONE : <span class="key">{showKey(key)}</span>}
                  </span>
                </td>
              </tr>
            ))}
          </tbody>
        </Table>
      )}
      {shown.length < requests.length && (
        <div class="buttons">
          <button type="button" onClick={() => setWhole(true)}>
            Show all {formatCount(requests.length)}
          </button>
        </div>
      )}
    </section>
  )
}
