import {
  type CheckedPoint,
  checkPoints,
  gapsOf,
  labelOf,
  matchingLines,
  tableNamesOf,
} from '@cassiopeia/backup'
import { formatTime } from '@cassiopeia/env'
import { type CassioError, DEFAULT_KEYSPACE, describeGaps } from '@cassiopeia/protocol'
import { formatBytes } from '../../output/units'
import { FileProgress } from '../transfer/progress'
import type { VerbCall, VerbOutcome } from '../verb'
import { backupPorts, inPlaceCheckOf, openRepository } from './open-repository'
import { counted, keyspacesOf, listed, pointToJson, renderInPlace } from './render-backup'
import { atOption } from './render-plan'

/** `cassio backups ADDRESS`: lists and checks the backups ("points") at an address. */
export async function listPoints(call: VerbCall): Promise<VerbOutcome> {
  const { input, print, note, style } = call
  const ports = backupPorts()
  const repository = openRepository(call, ports)
  const readsAll = input.flag('verify')
  const inPlace = inPlaceCheckOf(call, ports)
  const progress = new FileProgress(call, undefined)
  let readBytes = 0
  const onRead = (bytes: number) => {
    readBytes += bytes
    progress.update(readBytes)
  }
  const unreadable = new Set<string>()
  const onUnreadable = ({ message }: CassioError) => unreadable.add(message)
  const options = { readsAll, inPlace, onRead, onUnreadable }
  const points: CheckedPoint[] = []
  // A "line" is the series of backups of one cluster.
  const lines = await matchingLines(repository, input.text('cluster'))
  for (const line of lines) {
    for await (const point of checkPoints(repository, line, options)) points.push(point)
  }
  const lacksKey = ({ problem }: CheckedPoint) => problem?.code === 'CASSIO_CONFIG'
  if (points.length > 0 && points.every(lacksKey)) throw points[0]!.problem
  let shown = DEFAULT_KEYSPACE
  let shownTables: string[] = []
  for (const [i, point] of points.entries()) {
    const isFirst = point.line !== points[i - 1]?.line
    const title = isFirst
      ? `cluster ${labelOf(point.line, lines)}\n${style.dim(row(TITLES))}\n`
      : ''
    if (isFirst) shown = DEFAULT_KEYSPACE
    const names = keyspacesOf(point)?.join(', ') ?? shown
    const change = names === shown ? '' : `${style.dim(`keyspaces from here on: ${names}`)}\n`
    shown = names
    if (isFirst) shownTables = []
    const tables = point.manifest ? tableNamesOf(point.manifest) : shownTables
    const tableChange =
      tables.join() === shownTables.join()
        ? ''
        : `${style.dim(`tables from here on: ${listed(tables) || 'none'}`)}\n`
    shownTables = tables
    const { problem } = point
    if (problem !== undefined) unreadable.delete(problem.message)
    const fault = faultOf(point) ?? gapsIn(point)
    const state = fault ? style.red(fault) : readsAll ? 'intact' : ''
    await print(title + change + tableChange + row([...cellsOf(point), state]), {
      ...pointToJson(point),
      verified: readsAll && faultOf(point) === undefined,
      problem: problem ? { code: problem.code, message: problem.message } : null,
      inPlace: point.inPlace
        ? { ...point.inPlace, problem: point.inPlace.problem?.message ?? null }
        : null,
    })
  }
  const all = counted(points.length, 'restore point')
  const remarks = remarksOn(points, lines)
  // Without remarks, any missing objects were those of points that retention has just deleted.
  if (remarks.length > 0) remarks.push(...unreadable)
  for (const remark of remarks) note(remark)
  if (remarks.length > 0) return 'missing'
  if (readsAll) note(`read ${all} (${formatBytes(readBytes)}), and found no damage`)
  return 'found'
}

function faultOf({ problem, inPlace }: CheckedPoint): string | undefined {
  return problem?.message ?? (inPlace && renderInPlace(inPlace))
}

function gapsIn({ manifest }: CheckedPoint): string | undefined {
  const gaps = manifest && gapsOf(manifest)
  return gaps && `lacks ${describeGaps(gaps)}`
}

const TITLES = Object.freeze(['taken', 'kind', 'data', 'packs', 'large files', ''])

function cellsOf({ takenAtMs, number, manifest, packBytes }: CheckedPoint): string[] {
  const sizes =
    manifest && [manifest.cellBytes, packBytes, manifest.fileBytes].map((each) => formatBytes(each))
  return [formatTime(takenAtMs), number === 0 ? 'full' : 'increment', ...(sizes ?? ['', '', ''])]
}

/** Uses fixed column widths, because measuring a table of 20,000 points would be slow. */
function row([taken, kind, ...rest]: readonly string[]): string {
  const sizes = rest.slice(0, 3).map((size) => size.padStart(11))
  return [taken!.padEnd(20), kind!.padEnd(9), ...sizes, rest[3]].join('  ').trimEnd()
}

/** Returns a remark for each problem found. Any remark makes the command's exit code 1. */
function remarksOn(points: readonly CheckedPoint[], lines: readonly string[]): string[] {
  const remarks: string[] = []
  const addCount = (is: (point: CheckedPoint) => unknown, what: string) => {
    const { length } = points.filter(is)
    if (length > 0) remarks.push(`${length} of ${counted(points.length, 'restore point')} ${what}`)
  }
  const isLatest = (i: number) => points[i]!.line !== points[i + 1]?.line
  const areOlder = points.every(({ problem }, i) => problem === undefined || !isLatest(i))
  addCount(
    ({ problem }) => problem,
    `cannot be restored.${areOlder ? ' The latest one is not among them.' : ''}`,
  )
  addCount(
    ({ inPlace }) => inPlace?.gone,
    'would restore without some files that were left in place.',
  )
  addCount(
    ({ inPlace }) => inPlace?.problem,
    "cannot be checked without access to the nodes' bucket. To do without: --skip-in-place",
  )
  for (const line of lines) {
    const own = points.filter((point) => point.line === line)
    const [latest, intact] = [own.at(-1), own.filter(({ problem }) => !problem).at(-1)]
    const cluster = lines.length > 1 ? ` of cluster ${labelOf(line, lines, 8)}` : ''
    if (latest?.problem !== undefined) {
      const way = intact
        ? `The last intact one is ${atOption(intact)}.`
        : 'No earlier one is intact.'
      remarks.push(
        `The latest restore point${cluster} is among them. ${way} ` +
          'If that cluster still has its data, save everything anew: cassio backup ADDRESS --full',
      )
    } else if (latest && gapsIn(latest))
      remarks.push(`The latest restore point${cluster} ${gapsIn(latest)}.`)
  }
  return remarks
}
