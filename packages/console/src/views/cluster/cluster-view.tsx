import type { NodeStatus } from '@cassiopeia/protocol'
import type { KeyName } from '../../api/key-name'
import type { TrafficHistory } from '../../charts/use-traffic'
import { lastBackupOf, replicasOf, summarise } from '../../cluster-summary'
import { formatBytes, formatCount } from '../../format'
import { ProblemNote } from '../../parts/problem-note'
import type { Poll } from '../../parts/use-poll'
import { DatacentersTable } from './datacenters-table'
import { Encryption } from './encryption'
import { HotKeys } from './hot-keys'
import { KeyspacesTable } from './keyspaces-table'
import { MembersTable } from './members-table'
import { Moves } from './moves'
import { Repair } from './repair'
import { SlowLog } from './slow-log'
import { TrafficCharts } from './traffic-charts'

interface ClusterViewProps {
  readonly status: Poll<NodeStatus>
  readonly traffic: TrafficHistory
  /** Changes whenever the colour theme does, so that the charts are drawn again. */
  readonly theme: number
  readonly onKey: (key: KeyName, keyspace?: string) => void
}

export function ClusterView({ status, traffic, theme, onKey }: ClusterViewProps) {
  const { answer, problem } = status
  if (answer === undefined) {
    return problem === undefined ? <p>Asking the node…</p> : <ProblemNote problem={problem} />
  }
  const { tone, title, detail, notes } = summarise(answer)
  const dataBytes = answer.members.reduce((sum, { load }) => sum + (load?.cellBytes ?? 0), 0)
  return (
    <>
      {problem === undefined ? (
        <>
          <div class={`summary ${tone}`} role="status">
            <h1>{title}</h1>
            {detail !== undefined && <p>{detail}</p>}
          </div>
          {/* The notes are no status: a countdown would be read out at each change. */}
          {notes.map((note) => (
            <p key={note}>{note}</p>
          ))}
        </>
      ) : (
        <>
          <h1>The last known state</h1>
          <ProblemNote problem={problem} />
        </>
      )}
      <dl class="figures">
        <div>
          <dt>Data, all replicas</dt>
          <dd>{formatBytes(dataBytes)}</dd>
        </div>
        <div>
          <dt>Replicas per key</dt>
          <dd>{replicasOf(answer)}</dd>
        </div>
        <div>
          <dt>Partitions</dt>
          <dd>{formatCount(2 ** answer.partitionBits)}</dd>
        </div>
        <div>
          <dt>Epoch of the cluster map</dt>
          <dd>{formatCount(answer.epoch)}</dd>
        </div>
        <div>
          <dt>Last backup</dt>
          <dd>{lastBackupOf(answer)}</dd>
        </div>
      </dl>
      {answer.datacenters && (
        <DatacentersTable datacenters={answer.datacenters} move={answer.move ?? null} />
      )}
      <MembersTable status={answer} traffic={traffic} />
      {answer.keyspaces && <KeyspacesTable keyspaces={answer.keyspaces} />}
      <TrafficCharts traffic={traffic} theme={theme} />
      <div class="halves">
        <HotKeys onKey={onKey} />
        <Moves move={answer.move ?? null} />
        <Repair status={answer} />
      </div>
      <SlowLog />
      <Encryption status={answer} />
    </>
  )
}
