import {
  isGivenUp,
  type LabeledPoint,
  type LackingKeyspace,
  type LineFacts,
  type PointName,
  type Proposal,
  type ReplicaFit,
  type Replicas,
} from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { CassioError, describeGaps, describeScheme, type ErrorCode } from '@cassiopeia/protocol'
import { formatBytes } from '../../output/units'
import { counted } from './render-backup'

/**
 * Formats the questions that a restore must ask, and its proposed answers, as text and JSON. A
 * "point" is one backup, and a "line" is the series of backups from one history of a cluster. Pure.
 */

/** The error code for each kind of unanswered question. Scripts rely on these codes. */
const CODES: Readonly<Record<Proposal['about'], ErrorCode>> = Object.freeze({
  line: 'CASSIO_INVALID',
  time: 'CASSIO_INVALID',
  point: 'CASSIO_CORRUPT',
  lacking: 'CASSIO_NO_KEYSPACE',
  replicas: 'CASSIO_REFUSED',
})

/** Returns the `--at` option that selects exactly this point within its line. */
export function atOption({ takenAtMs }: Pick<PointName, 'takenAtMs'>): string {
  return `--at ${new Date(takenAtMs).toISOString()}`
}

/** Returns the options that select exactly this point, even if its address has other lines. */
export function pointOptions(point: LabeledPoint): string {
  return `--cluster ${point.label} ${atOption(point)}`
}

/** Returns one row of text for each series of backups. `ownId` is the target cluster's id. */
export function renderLines(lines: readonly LineFacts[], ownId: string | undefined): string[] {
  const width = Math.max(...lines.map(({ label }) => label.length))
  return lines.map((line) => {
    const { label, fromMs, untilMs, bytes, hasPoint, isEmpty, lineage, clusterId } = line
    const size = bytes === undefined ? 'damaged, or with another key' : formatBytes(bytes)
    const [first, ...others] = lineage?.nodes.map(([, address]) => address) ?? []
    const hasTwin = lines.some((each) => each !== line && each.clusterId === clusterId)
    const facts = [
      !hasPoint ? 'no restore point that early' : isEmpty ? 'empty' : size,
      ...(first ? [`on ${first}${others.length > 0 ? ` and ${others.length} more` : ''}`] : []),
      ...(clusterId === ownId ? [hasTwin ? 'this cluster or a twin' : 'this cluster'] : []),
      ...(isGivenUp(line, lines) ? ['its nodes were given up'] : []),
    ]
    const span = `${formatTime(fromMs)} to ${formatTime(untilMs)}`
    return `${label.padEnd(width)}  ${span}  ${facts.join(', ')}`
  })
}

export function lineToJson(line: LineFacts, lines: readonly LineFacts[], ownId?: string): object {
  const { label, clusterId, fromMs, untilMs, bytes = null, isEmpty, lineage } = line
  return {
    line: line.line,
    label,
    cluster: clusterId,
    fromMs,
    untilMs,
    bytes,
    isEmpty,
    nodes: lineage?.nodes.map(([, address]) => address) ?? [],
    isThisCluster: clusterId === ownId,
    isGivenUp: isGivenUp(line, lines),
  }
}

export function renderProposals(proposals: readonly Proposal[], ownId: string | undefined): string {
  const parts = proposals.map((proposal, i) => {
    const details = detailsOf(proposal, ownId).map((row) => `     ${row}`)
    return [`  ${i + 1}. ${questionOf(proposal)}`, ...details].join('\n')
  })
  return ['to be decided:', ...parts].join('\n')
}

export function proposalToJson(proposal: Proposal, ownId: string | undefined): object {
  const { about } = proposal
  if (proposal.about === 'replicas') {
    return {
      about,
      keyspaces: proposal.fits.map(({ saved, replicas }) => ({ name: saved.name, ...replicas })),
    }
  }
  if (proposal.about === 'lacking') {
    const keyspaces = proposal.keyspaces.map(({ name, earlier }) => ({
      name,
      earlier: earlier.name,
    }))
    return { about, keyspaces }
  }
  if (proposal.about === 'time') {
    const { doubted, runnerTimeMs, proposed } = proposal
    return { about, doubted: doubted.name, runnerTimeMs, proposed: proposed.name }
  }
  if (proposal.about === 'point') {
    const { damaged, damage, proposed } = proposal
    return { about, damaged: damaged.name, problem: damage.message, proposed: proposed.name }
  }
  const { lines, proposed } = proposal
  return {
    about,
    lines: lines.map((line) => lineToJson(line, lines, ownId)),
    proposed: proposed.label,
  }
}

/**
 * Returns the error for questions that cannot be asked because there is no terminal.
 * @param changes The changes to existing data, if those need a confirmation too.
 */
export function undecided(
  proposals: readonly Proposal[],
  changes: string | undefined,
): CassioError {
  const confirmation = 'the cluster has data, and there is no terminal to confirm this'
  const message = [
    ...proposals.map(questionOf),
    ...(changes ? [`${confirmation}: ${changes}`] : []),
  ]
  const advice =
    proposals.length === 0
      ? 'To skip the question, add --yes.'
      : `To take the proposals, add --accept${changes ? ' --yes' : ''}. ` +
        `Or choose with ${proposals.map(optionOf).join(', and ')}.`
  const code = proposals[0] ? CODES[proposals[0].about] : 'CASSIO_INVALID'
  return new CassioError(code, message.join('; '), { advice })
}

function questionOf(proposal: Proposal): string {
  if (proposal.about === 'line') {
    const clusters = new Set(proposal.lines.map(({ clusterId }) => clusterId)).size
    return clusters === proposal.lines.length
      ? `the address has backups of ${clusters} clusters`
      : `the address has ${proposal.lines.length} timelines, since a cluster was cloned`
  }
  if (proposal.about === 'time') {
    const [time, other] = [proposal.doubted.takenAtMs, proposal.runnerTimeMs].map((ms) =>
      formatTime(ms),
    )
    return `the restore point of ${time} may be too late: the backup's machine has dated it ${other}`
  }
  if (proposal.about === 'point') {
    const time = formatTime(proposal.damaged.takenAtMs)
    return `the restore point of ${time} cannot be restored: ${proposal.damage.message}`
  }
  if (proposal.about === 'lacking') {
    const keyspaces = proposal.keyspaces.map(({ name }) => name)
    return `the restore point lacks ${describeGaps({ keyspaces, files: 0 })}`
  }
  const names = proposal.fits.map(({ saved }) => saved.name).join(', ')
  return `this cluster cannot have the saved replicas of ${names}`
}

function detailsOf(proposal: Proposal, ownId: string | undefined): string[] {
  if (proposal.about === 'line') {
    return [...renderLines(proposal.lines, ownId), `proposed: --cluster ${proposal.proposed.label}`]
  }
  if (proposal.about === 'time') {
    return [
      `proposed: the last restore point that is early enough by both clocks, ${atOption(proposal.proposed)}`,
    ]
  }
  if (proposal.about === 'point') {
    return [
      `proposed: the last restore point that has all its objects, ${atOption(proposal.proposed)}`,
      ...(proposal.damage.message.includes('/uploads/')
        ? [`or leave out the damaged files: ${atOption(proposal.damaged)}`]
        : []),
    ]
  }
  if (proposal.about === 'lacking') {
    return [
      'proposed: restore the rest. Afterwards, earlier keys can be restored with:',
      ...proposal.keyspaces.map(
        ({ name, earlier }) => `  --keyspace ${name} ${pointOptions(earlier)}`,
      ),
      `or take everything from an earlier restore point: ${atOption(earliestOf(proposal.keyspaces))}`,
    ]
  }
  return proposal.fits.map(renderFit)
}

function optionOf(proposal: Proposal): string {
  if (proposal.about === 'line') return '--cluster ID'
  if (proposal.about === 'time') return atOption(proposal.doubted)
  if (proposal.about === 'lacking') return atOption(earliestOf(proposal.keyspaces))
  return proposal.about === 'point' ? atOption(proposal.proposed) : '--rf or --rename-datacenters'
}

function earliestOf(keyspaces: readonly LackingKeyspace[]): PointName {
  return keyspaces.map(({ earlier }) => earlier).sort((a, b) => a.takenAtMs - b.takenAtMs)[0]!
}

function renderFit({ saved: { name, scheme, replicationFactor }, replicas }: ReplicaFit): string {
  const had = scheme ? describeScheme(scheme) : counted(replicationFactor, 'replica')
  return `${name} had ${had}; proposed: ${renderReplicas(replicas)}`
}

function renderReplicas({ replicationFactor = 0, factors, home = [] }: Replicas): string {
  if (factors === undefined) return counted(replicationFactor, 'replica')
  const parts = Object.entries(factors)
  return describeScheme(
    parts.map(([datacenter, factor]) => ({
      datacenter,
      factor,
      isHome: home.includes(datacenter),
    })),
  )
}
