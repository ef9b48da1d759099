import type { NodeStatus, RepairProgress } from '@cassiopeia/protocol'
import { byAddress } from '../../by-address'
import { machinesIn } from '../../cluster-summary'
import { formatBytes, formatCount, formatSpan, NONE, plural } from '../../format'
import { sentence } from '../../parts/problem-note'
import { numeric, Table } from '../../parts/table'
import { usePoll } from '../../parts/use-poll'

const EVERY_MS = 2_000

/** Shows how well replicas agree, and the hints: writes kept for replicas that missed them. */
export function Repair({ status }: { readonly status: NodeStatus }) {
  const { repair, hints } = status
  const { answer: run } = usePoll<RepairProgress>('/v1/repair', EVERY_MS, true)
  return (
    <section aria-labelledby="repair-title">
      <h2 id="repair-title">Repair</h2>
      {run !== undefined && run.total > 0 && <Run run={run} />}
      <Table label="Table of repair" columns={['Node', 'Oldest comparison', numeric('Hints kept')]}>
        <tbody>
          {byAddress(machinesIn(status)).map(({ id, address, load }) => (
            <tr key={id}>
              <th scope="row" class="key">
                {address}
              </th>
              <td>{sinceComparison(load?.unverifiedMs)}</td>
              <td class="number">{formatBytes(load?.hintBytes)}</td>
            </tr>
          ))}
        </tbody>
      </Table>
      <p>
        {repair.active && 'This node is comparing replicas now. '}
        {repair.marked > 0 &&
          `${plural(repair.marked, 'partition')} with known gaps ${repair.marked === 1 ? 'comes' : 'come'} first. `}
        {repair.blocked > 0 &&
          `${plural(repair.blocked, 'partition')} ${repair.blocked === 1 ? 'waits' : 'wait'} for a replica that does not take part. `}
        {hints.bytes > 0 &&
          `This node keeps hints for ${hints.peers.map(({ address }) => address).join(', ')}, the oldest for ${formatSpan(hints.oldestMs)}.`}
      </p>
    </section>
  )
}

/** Formats the age of the oldest replica comparison among the partitions that a node repairs. */
function sinceComparison(unverifiedMs: number | undefined): string {
  if (unverifiedMs === undefined) return NONE
  return unverifiedMs < 0 ? 'not all compared yet' : `${formatSpan(unverifiedMs)} ago`
}

function Run({ run }: { readonly run: RepairProgress }) {
  const { running, total, done, verified, differed, cells, bytes, failures } = run
  return (
    <>
      <label class="progress">
        <span>{running ? 'Requested repair' : 'Last requested repair'}</span>
        <progress value={done} max={total} />
        <span>
          {formatCount(done)} of {plural(total, 'partition')}
        </span>
      </label>
      <p>
        {formatCount(verified)} equal on all replicas; {formatCount(differed)} differed, and{' '}
        {plural(cells, 'version')} ({formatBytes(bytes)}) {cells === 1 ? 'was' : 'were'} copied.
      </p>
      {failures.length > 0 && (
        <>
          <p>
            {plural(done - verified, 'partition')} could not be verified. They are retried
            automatically.
          </p>
          <ul>
            {reasonsOf(failures).map(({ reason, nodes }) => (
              <li key={reason}>
                {nodes.join(', ')}: {sentence(reason)}
              </li>
            ))}
          </ul>
        </>
      )}
    </>
  )
}

interface Reason {
  /** The text that was reported for one of the partitions. */
  readonly reason: string
  readonly nodes: string[]
}

/** Groups failures by reason. Digits are ignored, since each reason contains a partition number. */
function reasonsOf(failures: RepairProgress['failures']): readonly Reason[] {
  const found = new Map<string, Reason>()
  for (const { node, reason } of failures) {
    const kind = reason.replaceAll(/\d+/g, '')
    const known = found.get(kind)
    if (known === undefined) found.set(kind, { reason, nodes: [node] })
    else if (!known.nodes.includes(node)) known.nodes.push(node)
  }
  return [...found.values()]
}
