import { type LineFacts, type Repository, RepositorySource, type Scratch } from '@cassiopeia/backup'
import type { Ports } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import { parseDuration } from '../../output/units'
import type { VerbCall } from '../verb'
import { lineToJson, renderLines } from './render-plan'

const TIME =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?::(\d\d)(?:[.,](\d{1,3})\d*)?)? ?(?:Z|UTC|([+-]\d\d)(?::?(\d\d))?)$/i

/**
 * Parses `--at`: a duration before now, or a time with its zone. `cassio backups` shows times in
 * whole seconds, so a time without a fraction means the end of that second. Pure.
 * @throws RangeError.
 */
export function parseMoment(text: string, nowMs: number): number {
  if (/^[\d.]+[a-z]/.test(text)) return nowMs - parseDuration(text)
  const [, date, time, seconds = '00', fraction = '999', hours = '+00', minutes = '00'] =
    TIME.exec(text) ?? []
  const offset = `${hours}:${minutes}`
  const ms = Date.parse(`${date}T${time}:${seconds}.${fraction.padEnd(3, '0')}${offset}`)
  // Check the date too, because `Date.parse` turns February 31 into a day in March.
  if (Number.isFinite(ms) && new Date(`${date}T00:00Z`).toISOString().startsWith(date!)) return ms
  throw new RangeError(
    `not a time: ${JSON.stringify(text)}; expected a duration such as 10m, ` +
      'or a time with its zone, such as 2026-12-18T16:30Z or 2026-12-18T17:30+01:00',
  )
}

export interface SourceParts {
  readonly repository: Repository
  readonly ports: Ports
  readonly scratch: Scratch
  /** The id of the cluster that the command is connected to, if any. */
  readonly ownId?: string | undefined
  /** Overrides `--cluster`. */
  readonly cluster?: string | undefined
}

/** Returns a reader for the backup that `--cluster` and `--at` select. The caller closes it. */
export function sourceOf(call: VerbCall, parts: SourceParts): RepositorySource {
  const { input } = call
  const { repository, ports, scratch, cluster = input.text('cluster') } = parts
  return new RepositorySource(repository, {
    ports,
    scratch,
    cluster,
    atMs: input.parsed('at', (text) => parseMoment(text, ports.clock.wallMs())),
    choice: JSON.stringify([input.text('cluster'), input.text('at')]),
    // --once restores into a new cluster, which may have saved backups itself. Ignore those.
    skipsOwn: input.flag('once'),
    isReadOnly: input.flag('dry-run'),
    chooseLine: (lines) => askForLine(call, parts, lines),
  })
}

/** Returns the function that asks the user, or undefined with `--once`, which runs unattended. */
export function askerOf({ input, ask }: VerbCall): VerbCall['ask'] {
  return input.flag('once') ? undefined : ask
}

/** Asks which "line" to restore from. A line is the series of backups of one cluster. */
async function askForLine(
  call: VerbCall,
  { repository: { address }, ownId }: SourceParts,
  lines: readonly LineFacts[],
): Promise<LineFacts> {
  const ask = askerOf(call)
  const rows = renderLines(lines, ownId)
  if (ask === undefined) {
    const json = { lines: lines.map((line) => lineToJson(line, lines, ownId)) }
    call.note([`${address} has these backups:`, ...rows.map((row) => `  ${row}`)].join('\n'), json)
    const labels = lines.map(({ label }) => `cluster ${label}`).join(' and ')
    throw invalid(`${address} has backups of ${labels}`, 'Choose one with --cluster ID.')
  }
  const list = rows.map((row, i) => `  ${i + 1}  ${row}\n`).join('')
  const answer = await ask(`${address} has these backups:\n${list}Which one? Type its number: `)
  const line = lines[Number(answer) - 1]
  if (line !== undefined) return line
  throw invalid(`type a number from 1 to ${lines.length}, or give --cluster ID`)
}
