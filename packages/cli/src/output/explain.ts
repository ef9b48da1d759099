import type { Explanation, PurgeState, ReplicaVote } from '@cassiopeia/protocol'
import { renderAge, shortId } from './status'
import type { Style } from './style'
import { renderTable } from './table'
import { formatBytes, formatDuration } from './units'

/**
 * Shows each replica's answer for a key, the version that wins, and the rule that decided. Pure.
 */
export function renderExplanation(key: string, explanation: Explanation, style: Style): string {
  const { partition, epoch, coordinator, votes, wallMs } = explanation
  const heading =
    `${style.bold(key)}  partition ${partition}  epoch ${epoch}  ` +
    `asked through ${coordinator} at ${new Date(wallMs).toISOString()}`
  const table = renderTable(
    [
      { title: 'REPLICA' },
      { title: 'ID', spare: 4 },
      { title: 'STATE' },
      { title: 'VERDICT' },
      { title: 'STAMP' },
      { title: 'VALUE', align: 'right' },
      { title: 'EXPIRES', align: 'right', spare: 1 },
      { title: 'LATENCY', align: 'right', spare: 3 },
      { title: 'PROVEN UP TO', spare: 2 },
    ],
    votes.map((vote) => renderVote(vote, wallMs, style)),
    style,
  )
  const winner = explanation.winner === null ? '' : `, stamp ${renderStamp(explanation.winner)}`
  const written = votes.find((vote) => vote.verdict === 'newest' && vote.valueStamp)?.valueStamp
  const renewed = 'an atomic operation has renewed the stamp since'
  return [
    heading,
    '',
    table,
    '',
    `outcome  ${OUTCOMES[explanation.outcome]}${winner}`,
    ...(written === undefined ? [] : [`written  ${renderStamp(written)}; ${renewed}`]),
    `rule     ${explanation.rule}`,
    ...(explanation.purge === null ? [] : renderPurge(explanation.purge)),
  ].join('\n')
}

const OUTCOMES: Readonly<Record<Explanation['outcome'], string>> = Object.freeze({
  value: 'a value',
  tombstone: 'deleted',
  expired: 'expired',
  none: 'never written, or purged',
})

function renderVote(vote: ReplicaVote, wallMs: number, style: Style): string[] {
  const colour = { newest: style.green, stale: style.yellow, silent: style.red }[vote.verdict]
  return [
    vote.address,
    shortId(vote.node),
    vote.state,
    colour(vote.verdict),
    vote.stamp ?? '-',
    vote.state === 'value' ? formatBytes(vote.valueBytes) : '-',
    renderExpiry(vote.expiryMs, wallMs),
    vote.verdict === 'silent' ? '-' : `${vote.latencyMs.toFixed(1)}ms`,
    vote.provenMs > 0 && isTime(vote.provenMs) ? new Date(vote.provenMs).toISOString() : '-',
  ]
}

/** Says whether a tombstone may be purged, and which nodes prevent it. */
function renderPurge({ state, leader, verifiedMs, blockers }: PurgeState): string[] {
  const verified =
    verifiedMs < 0
      ? `${leader} has not found all replicas equal yet`
      : `${leader} found all replicas equal ${renderAge(verifiedMs)}`
  if (state === 'proven') {
    return ['purge    all replicas have the tombstone; it may be purged', `         ${verified}`]
  }
  return [
    'purge    the tombstone must be kept until all replicas are known to have it',
    `         ${verified}`,
    ...blockers.map(({ node, reason }) => `         blocked by ${node}: ${reason}`),
  ]
}

/** @param expiryMs Milliseconds since 1970; 0 if the cell does not expire. */
function renderExpiry(expiryMs: number, wallMs: number): string {
  if (expiryMs === 0) return '-'
  const leftMs = expiryMs - wallMs
  return leftMs > 0 ? `in ${formatDuration(leftMs)}` : `${formatDuration(-leftMs)} ago`
}

/** Formats a stamp (the version of a value), followed by the time that it contains. */
export function renderStamp(stamp: string): string {
  const ms = Number(/^\d+/.exec(stamp)?.[0])
  return isTime(ms) ? `${stamp} (${new Date(ms).toISOString()})` : stamp
}

/** Whether a Date can hold this time. The time of a valid stamp always fits. */
function isTime(ms: number): boolean {
  return ms <= 8.64e15
}
