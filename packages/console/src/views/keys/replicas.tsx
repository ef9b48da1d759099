import type { Explanation, ReplicaVote } from '@cassiopeia/protocol'
import { askJson } from '../../api/ask'
import { escapeKey, type KeyName } from '../../api/key-name'
import { inKeyspace } from '../../api/keyspace'
import { formatBytes, formatLatency, formatTime, NONE, stampMs } from '../../format'
import { useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote, sentence } from '../../parts/problem-note'
import { numeric, Table } from '../../parts/table'
import { useAnswer } from '../../parts/use-answer'

interface ReplicasProps {
  readonly name: KeyName
  /** Counts reloads: each increment sends the request again. */
  readonly reloads: number
  readonly onReload: () => void
}

const VERDICTS: Readonly<Record<ReplicaVote['verdict'], string>> = {
  newest: 'newest',
  stale: 'older',
  silent: 'did not answer',
}

const STATES: Readonly<Record<Exclude<ReplicaVote['state'], 'value'>, string>> = {
  tombstone: 'a tombstone',
  expired: 'an expired value',
  none: 'nothing',
  silent: NONE,
  refused: NONE,
}

const OUTCOMES: Readonly<Record<Explanation['outcome'], string>> = {
  value: 'The key has a value',
  tombstone: 'The key is deleted',
  expired: 'The value has expired',
  none: 'The key was never written, or its tombstone has been purged',
}

/** Shows what each replica holds, and which version a read returns. */
export function Replicas({ name, reloads, onReload }: ReplicasProps) {
  const keyspace = useKeyspace()
  const id = escapeKey(name)
  const { answer, problem } = useAnswer(
    (signal) => askJson<Explanation>(inKeyspace(keyspace, `/v1/explain/${id}`), { signal }),
    [id, reloads],
  )
  return (
    <section aria-labelledby="replicas-title">
      <header>
        <h3 id="replicas-title">Replicas</h3>
        <button type="button" onClick={onReload}>
          Ask again
        </button>
      </header>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {answer !== undefined && (
        <>
          <Table
            label="Table of replicas"
            columns={['Node', 'Version', 'Holds', 'Written', numeric('Latency')]}
          >
            <tbody>
              {answer.votes.map((vote) => (
                <tr key={vote.node}>
                  <th scope="row" class="key">
                    {vote.address}
                  </th>
                  <td>
                    <span class={`state ${vote.verdict}`}>{VERDICTS[vote.verdict]}</span>
                  </td>
                  <td>
                    {vote.state === 'value' ? formatBytes(vote.valueBytes) : STATES[vote.state]}
                  </td>
                  <td class="time" title={vote.valueStamp ?? vote.stamp ?? ''}>
                    {vote.stamp === null
                      ? NONE
                      : formatTime(stampMs(vote.valueStamp ?? vote.stamp))}
                  </td>
                  <td class="number">
                    {vote.verdict === 'silent' ? NONE : formatLatency(vote.latencyMs)}
                  </td>
                </tr>
              ))}
            </tbody>
          </Table>
          <p>
            {OUTCOMES[answer.outcome]}: {sentence(answer.rule)}
          </p>
          {answer.purge?.state === 'waiting' && (
            <p class="quiet">The tombstone is kept until all replicas are known to have it.</p>
          )}
        </>
      )}
    </section>
  )
}
