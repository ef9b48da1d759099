import { choosePoint, matchingClusters, type PointName, type Repository } from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { parseDuration } from '../../output/units'
import { invalid, type VerbCall } from '../verb'

const TIME =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d{1,3}))?)? ?(Z|UTC|[+-]\d\d:?\d\d)$/i

/**
 * Reads `--at`: a duration before now, or a time with its zone. Lists show the time of a point in
 * whole seconds, so a time without a fraction includes its whole second. Pure.
 * @throws RangeError.
 */
export function parseMoment(text: string, nowMs: number): number {
  if (/^[\d.]+[a-z]/.test(text)) return nowMs - parseDuration(text)
  const [, date, time, seconds = '00', fraction = '999', zone = ''] = TIME.exec(text) ?? []
  const offset = /^[+-]/.test(zone) ? `${zone.slice(0, 3)}:${zone.slice(-2)}` : 'Z'
  const ms = Date.parse(`${date}T${time}:${seconds}.${fraction.padEnd(3, '0')}${offset}`)
  // The parser takes the 31st of February for a day in March.
  if (Number.isFinite(ms) && new Date(`${date}T00:00Z`).toISOString().startsWith(date!)) return ms
  throw new RangeError(
    `not a time: ${JSON.stringify(text)}; expected a duration such as 10m, ` +
      'or a time with its zone, such as 2026-12-18T16:30Z or 2026-12-18T17:30+01:00',
  )
}

/**
 * Finds the point that `--cluster` and `--at` mean. Among several clusters it asks the user.
 * @param except A cluster that is not meant unless `--cluster` names it.
 */
export async function askForPoint(
  { input, ask }: VerbCall,
  repository: Repository,
  atMs: number | undefined,
  except?: string,
): Promise<PointName> {
  const given = input.text('cluster')
  const found = await matchingClusters(repository, given)
  const clusters = found.filter((id) => given !== undefined || id !== except)
  if (clusters.length === 0) {
    const message = `${repository.address} has backups only of this cluster itself`
    throw invalid(message, 'Give the address to which the former cluster has written.')
  }
  if (clusters.length === 1) return choosePoint(repository, { cluster: clusters[0], atMs })
  // The error lists the clusters.
  if (ask === undefined || input.flag('once')) return choosePoint(repository, { cluster: given })
  const lines: string[] = []
  for (const [i, id] of clusters.entries()) {
    const latest = await repository.latestPoint(id)
    lines.push(`  ${i + 1}  ${id}  ${latest ? `until ${formatTime(latest.takenAtMs)}` : ''}\n`)
  }
  const question = `${repository.address} has backups of these clusters:\n${lines.join('')}`
  const answer = await ask(`${question}Which one? Type its number: `)
  const cluster = clusters[Number(answer) - 1]
  if (cluster !== undefined) return choosePoint(repository, { cluster, atMs })
  throw invalid(`type a number from 1 to ${clusters.length}, or give --cluster ID`)
}
