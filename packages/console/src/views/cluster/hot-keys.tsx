import { escapeKey, type KeyName, showKey } from '../../api/key-name'
import { formatCount } from '../../format'
import { numeric, Table } from '../../parts/table'
import { usePoll } from '../../parts/use-poll'

const EVERY_MS = 5_000
/** How many keys are shown. Keys that rank lower are hardly hotter than ordinary keys. */
const KEYS_MAX = 10

/** Answer of `GET /v1/hot-keys`: rates per second over the last minute. */
interface HotKeysAnswer {
  readonly requests: number
  readonly keys: readonly {
    /** Absent for the default keyspace. */
    readonly keyspace?: string
    /** The key, or only its beginning if it is long. `keyBytes` is its full length. */
    readonly key: KeyName
    readonly keyBytes: number
    readonly reads: number
    readonly writes: number
  }[]
}

/** Keys that receive a large share of all requests. */
export function HotKeys({ onKey }: { readonly onKey: (key: KeyName, keyspace?: string) => void }) {
  const { answer, problem } = usePoll<HotKeysAnswer>('/v1/hot-keys', EVERY_MS, true)
  if (problem?.status === 404) return null
  return (
    <section aria-labelledby="hot-keys-title">
      <h2 id="hot-keys-title">Hot keys</h2>
      {answer?.keys.length === 0 && (
        <p>No readable key stands out. At low traffic there are too few samples to tell.</p>
      )}
      {answer !== undefined && answer.keys.length > 0 && (
        <Table
          label="Table of hot keys, estimated"
          columns={['Key', numeric('Reads/s'), numeric('Writes/s'), numeric('Share of requests')]}
        >
          <tbody>
            {answer.keys.slice(0, KEYS_MAX).map(({ keyspace, key, keyBytes, reads, writes }) => (
              <tr key={`${keyspace} ${escapeKey(key)} ${keyBytes}`}>
                <th scope="row">
                  {keyspace !== undefined && <span class="kind">{keyspace}</span>}
                  {bytesOf(key) === keyBytes ? (
                    <button type="button" class="plain key" onClick={() => onKey(key, keyspace)}>
                      {showKey(key)}
                    </button>
                  ) : (
                    <span class="key">{showKey(key)}…</span>
                  )}
                </th>
                <td class="number">{formatCount(reads)}</td>
                <td class="number">{formatCount(writes)}</td>
                <td class="number">
                  {Math.round((100 * (reads + writes)) / Math.max(1, answer.requests))} %
                </td>
              </tr>
            ))}
          </tbody>
        </Table>
      )}
    </section>
  )
}

function bytesOf(key: KeyName): number {
  return typeof key === 'string' ? new TextEncoder().encode(key).length : atob(key.$bytes).length
}
