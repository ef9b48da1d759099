import { KEY_KINDS } from '@cassiopeia/protocol'
import { STATUSES, type Status } from '../catalog/records'
import type { FileStatus } from '../render/renderer'
import { OBSTACLES } from '../render/rollout'

/** The answer to `GET /v1/agent/status`. */
export interface AgentStatus {
  readonly host: string
  readonly address: string
  /** Whether the cluster has the record of this host. */
  readonly isRegistered: boolean
  /** The other agents that this agent follows as relays; empty if it follows the cluster. */
  readonly from: readonly string[]
  readonly copies: readonly CopyStatus[]
  readonly services: readonly ServiceStatus[]
  readonly files: readonly FileStatus[]
  /** The number of catalog records that are ignored as invalid, and the first few of them. */
  readonly invalid: {
    readonly count: number
    readonly first: readonly { readonly key: string; readonly reason: string }[]
  }
}

export interface CopyStatus {
  readonly prefix: string
  readonly isComplete: boolean
  readonly keys: number
  /** The mirror has every write that is older than this. Null until the mirror is complete. */
  readonly staleMs: number | null
  readonly problem?: string | undefined
}

export interface ServiceStatus {
  readonly id: string
  readonly name: string
  /** Null until each check has had a result. */
  readonly status: Status | null
  readonly isRegistered: boolean
  /** Why the service is not registered, or the output of a check that does not pass. */
  readonly problem?: string | undefined
}

/** The `staleMs` of a connected mirror stays below this, even just after it rescans its keys. */
const CURRENT_MS_MAX = 20_000

/** Whether the mirrors are current, the files are written and the host is registered. Pure. */
export function isUpToDate(status: AgentStatus): boolean {
  const isCurrent = status.copies.every(({ prefix, staleMs }) =>
    // The mirror of maintenance keys may stay incomplete: the grant to read them is optional.
    staleMs === null ? prefix === KEY_KINDS.maintenance.prefix : staleMs <= CURRENT_MS_MAX,
  )
  // The obstacle 'spread' is no fault: it is a deliberate random delay of new values.
  const areWritten = status.files.every(({ obstacle }) => !obstacle || obstacle.kind === 'spread')
  return isCurrent && areWritten && status.isRegistered
}

/** Formats the status for Prometheus. Pure. */
export function metricsOf(status: AgentStatus): string {
  const { copies, services, files, invalid, isRegistered } = status
  const labelOf = ({ file }: FileStatus) => `file="${escapeLabel(file)}"`
  const ofFiles = (count: 'written' | 'failed') => files.map((f) => `{${labelOf(f)}} ${f[count]}`)
  const obstacles = files.flatMap((file) =>
    OBSTACLES.map(
      (kind) => `{${labelOf(file)},reason="${kind}"} ${Number(file.obstacle?.kind === kind)}`,
    ),
  )
  const ofCopies = (value: (copy: CopyStatus) => number | string) =>
    copies.map((copy) => `{prefix="${escapeLabel(copy.prefix)}"} ${value(copy)}`)
  const ages = ofCopies(({ staleMs }) => (staleMs === null ? '+Inf' : staleMs / 1_000))
  const counts = STATUSES.map(
    (status) => `{status="${status}"} ${services.filter((each) => each.status === status).length}`,
  )
  const metrics: readonly (readonly [string, string, readonly string[]])[] = [
    ['stale_seconds', 'The copy has all writes that are older than this', ages],
    ['keys', 'Keys in the copy', ofCopies(({ keys }) => keys)],
    ['services', 'Services of this host', counts],
    ['registered', 'Whether the cluster has the record of this host', [` ${Number(isRegistered)}`]],
    ['invalid_records', 'Records of services and hosts that are ignored', [` ${invalid.count}`]],
    ['file_behind', 'Whether the file lacks changes for this reason', obstacles],
    ['file_writes_total', 'Times that the file was replaced', ofFiles('written')],
    ['file_failures_total', 'Changes of the file that have failed', ofFiles('failed')],
  ]
  const lines = metrics.flatMap(([short, help, samples]) => {
    const name = `cassiopeia_agent_${short}`
    const type = short.endsWith('_total') ? 'counter' : 'gauge'
    return [`# HELP ${name} ${help}.`, `# TYPE ${name} ${type}`, ...samples.map((s) => name + s)]
  })
  return `${lines.join('\n')}\n`
}

function escapeLabel(text: string): string {
  return text.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')
}
