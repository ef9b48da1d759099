import { type CheckedPoint, checkPoints, matchingClusters } from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { formatBytes } from '../../output/units'
import { FileProgress } from '../transfer/progress'
import type { VerbCall, VerbOutcome } from '../verb'
import { openRepository } from './open-repository'
import { counted, keyspacesOf, pointToJson } from './render-backup'

/** `cassio backups ADDRESS`. */
export async function listPoints(call: VerbCall): Promise<VerbOutcome> {
  const { input, print, note, style } = call
  const repository = openRepository(call)
  const readsAll = input.flag('verify')
  const progress = new FileProgress(call, undefined)
  let readBytes = 0
  const onRead = (bytes: number) => {
    readBytes += bytes
    progress.update(readBytes)
  }
  const points: CheckedPoint[] = []
  for (const cluster of await matchingClusters(repository, input.text('cluster'))) {
    for await (const point of checkPoints(repository, cluster, { readsAll, onRead })) {
      points.push(point)
    }
  }
  const problems = points.flatMap(({ problem }) => problem ?? [])
  const lacksKey = problems.filter(({ code }) => code === 'CASSIO_CONFIG')
  if (lacksKey.length > 0 && lacksKey.length === points.length) throw lacksKey[0]
  let shown = DEFAULT_KEYSPACE
  for (const [i, point] of points.entries()) {
    const isFirst = point.cluster !== points[i - 1]?.cluster
    const title = isFirst ? `cluster ${point.cluster}\n${style.dim(row(TITLES))}\n` : ''
    if (isFirst) shown = DEFAULT_KEYSPACE
    const names = keyspacesOf(point)?.join(', ') ?? shown
    const change = names === shown ? '' : `${style.dim(`keyspaces from here on: ${names}`)}\n`
    shown = names
    const { problem } = point
    const state = problem ? style.red(problem.message) : readsAll ? 'intact' : ''
    await print(title + change + row([...cellsOf(point), state]), {
      ...pointToJson(point),
      verified: readsAll && problem === undefined,
      problem: problem ? { code: problem.code, message: problem.message } : null,
    })
  }
  const all = counted(points.length, 'point')
  if (problems.length > 0) {
    note(`${problems.length} of ${all} cannot be restored. ${adviceOn(points)}`)
    return 'missing'
  }
  if (readsAll) note(`read ${all} (${formatBytes(readBytes)}), and found no damage`)
  return 'found'
}

const TITLES = Object.freeze(['taken', 'kind', 'data', 'packs', 'large files', ''])

function cellsOf({ takenAtMs, number, manifest, packBytes }: CheckedPoint): string[] {
  const sizes = manifest && [manifest.cellBytes, packBytes, manifest.fileBytes].map(formatBytes)
  return [formatTime(takenAtMs), number === 0 ? 'full' : 'increment', ...(sizes ?? ['', '', ''])]
}

/** The columns have fixed widths, because a table of 20,000 points would take long to lay out. */
function row([taken, kind, ...rest]: readonly string[]): string {
  const sizes = rest.slice(0, 3).map((size) => size.padStart(11))
  return [taken!.padEnd(20), kind!.padEnd(9), ...sizes, rest[3]].join('  ').trimEnd()
}

function adviceOn(points: readonly CheckedPoint[]): string {
  return points.at(-1)!.problem === undefined
    ? 'The latest one is not among them.'
    : 'Save everything anew with: cassio backup ADDRESS --full'
}
