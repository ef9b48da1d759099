import type { MoveProgress } from '@cassiopeia/protocol'
import { formatBytes, formatCount, formatSpan, plural } from '../../format'
import { sentence } from '../../parts/problem-note'

/** Data that is moving between nodes after a change of members. */
export function Moves({ move }: { readonly move: MoveProgress | null }) {
  return (
    <section aria-labelledby="moves-title">
      <h2 id="moves-title">Moves</h2>
      {move === null ? <p>All data is in place.</p> : <Move move={move} />}
    </section>
  )
}

function Move({ move }: { readonly move: MoveProgress }) {
  const { total, done, bytesPerSecond, secondsLeft, waiting } = move
  return (
    <>
      <label class="progress">
        <span>Partition replicas moved</span>
        <progress value={done} max={Math.max(1, total)} />
        <span>
          {formatCount(done)} of {formatCount(total)}
        </span>
      </label>
      <p>
        {bytesPerSecond > 0 && `${formatBytes(bytesPerSecond)} per second. `}
        {secondsLeft >= 0 && `About ${formatSpan(secondsLeft * 1_000)} left.`}
      </p>
      {waiting.length > 0 && (
        <ul>
          {waiting.map(({ node, replicas, reason }) => (
            <li key={`${node} ${reason}`}>
              {plural(replicas, 'replica')} {replicas === 1 ? 'waits' : 'wait'} for {node}:{' '}
              {sentence(reason)}
            </li>
          ))}
        </ul>
      )}
    </>
  )
}
