import type { Random } from '@cassiopeia/env'

/**
 * The names of the objects in a backup repository. Pure.
 *
 *     LINE/CHAIN/POINT/manifest
 *     LINE/CHAIN/POINT/cells-000000
 *     LINE/CHAIN/reading-LABEL
 *     LINE/uploads/UPLOAD/000000-COPY
 *
 * A *point* is one backup. A *chain* is a full backup with its increments. A *line* holds all
 * chains of one cluster, and LINE is the cluster's id. A clone of the cluster has the same id, so
 * its LINE ends with .2, .3 and so on. See `runner/lineage.ts`.
 *
 * CHAIN and POINT are labels such as 000012-20261218T163000.250Z-5f3a9c01. The leading number
 * orders them, even if the cluster's clock was set back. The random suffix keeps concurrent runs
 * apart.
 *
 * @see docs/internals/formats/backup.md
 */

export interface Label {
  /** The full name, from the repository's root. */
  readonly name: string
  readonly number: number
  readonly takenAtMs: number
}

export interface ChainName extends Label {
  readonly line: string
}

/** A point's `number` is 0 for the full backup, and rises by one with each increment. */
export interface PointName extends Label {
  readonly line: string
  /** LINE/CHAIN. */
  readonly chain: string
}

/** A point's data has these three streams. Each is stored as a series of objects called packs. */
export const STREAMS = Object.freeze(['records', 'cells', 'uploads'] as const)
export type Stream = (typeof STREAMS)[number]

export const COPY_ID_BYTES = 4
const LABEL = /^(\d{6,12})-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d\.\d{3})Z-[\da-f]{8}$/
const SEGMENT = /^[^/]+\/uploads\/([\da-f]{32})\/(\d{6,12})-([\da-f]{8})$/

export function lineName(clusterId: string, number: number): string {
  return number === 1 ? clusterId : `${clusterId}.${number}`
}

export function isLineName(folder: string): boolean {
  return /^[\da-f]{32}$/.test(parseLineName(folder).clusterId)
}

export function parseLineName(line: string): { clusterId: string; number: number } {
  const [, clusterId = line, number = 1] = /^(.*)\.([1-9]\d{0,5})$/s.exec(line) ?? []
  return { clusterId, number: Number(number) }
}

export function newChainName(
  line: string,
  number: number,
  takenAtMs: number,
  random: Random,
): ChainName {
  return parseChainName(`${line}/${newLabel(number, takenAtMs, random)}`)!
}

export function newPointName(
  chain: string,
  number: number,
  takenAtMs: number,
  random: Random,
): PointName {
  return parsePointName(`${chain}/${newLabel(number, takenAtMs, random)}`)!
}

export function parseChainName(name: string): ChainName | undefined {
  const [line, label, ...rest] = name.split('/')
  const parsed = parseLabel(label ?? '')
  if (!line || parsed === undefined || rest.length > 0) return undefined
  return { name, line, ...parsed }
}

export function parsePointName(name: string): PointName | undefined {
  const slashAt = name.lastIndexOf('/')
  const chain = parseChainName(name.slice(0, Math.max(0, slashAt)))
  const parsed = parseLabel(name.slice(slashAt + 1))
  return chain && parsed && { name, line: chain.line, chain: chain.name, ...parsed }
}

/** Orders the chains of a line, or the points of a chain, from the oldest. */
export function byAge(a: Label, b: Label): number {
  return a.number - b.number || (a.name < b.name ? -1 : Number(a.name > b.name))
}

export function manifestName(point: string): string {
  return `${point}/manifest`
}

export function packName(point: string, stream: Stream, number: number): string {
  return `${point}/${stream}-${digits(number)}`
}

export function uploadsFolder(line: string): string {
  return `${line}/uploads/`
}

/** Names a segment: a part of a large file. `upload` and `copy` are ids, in hexadecimal. */
export interface SegmentName {
  readonly upload: string
  readonly number: number
  readonly copy: string
}

export function segmentName(line: string, { upload, number, copy }: SegmentName): string {
  return `${uploadsFolder(line)}${upload}/${digits(number)}-${copy}`
}

export function parseSegmentName(name: string): SegmentName | undefined {
  const [, upload, number, copy] = SEGMENT.exec(name) ?? []
  return upload === undefined ? undefined : { upload, number: Number(number), copy: copy! }
}

/** A mark is an empty object that keeps `--keep` from deleting a chain: see `reader-mark.ts`. */
export interface MarkName {
  readonly name: string
  readonly writtenAtMs: number
}

export function newMarkName(chain: string, nowMs: number, random: Random): string {
  return `${chain}/reading-${newLabel(0, nowMs, random)}`
}

export function parseMarkName(name: string): MarkName | undefined {
  const parsed = parseLabel(/^[^/]+\/[^/]+\/reading-([^/]+)$/.exec(name)?.[1] ?? '')
  return parsed && { name, writtenAtMs: parsed.takenAtMs }
}

function newLabel(number: number, takenAtMs: number, random: Random): string {
  // biome-ignore lint/style/noRestrictedGlobals: it converts a given time, and reads no clock
  const time = new Date(takenAtMs).toISOString().replaceAll(/[-:]/g, '')
  return `${digits(number)}-${time}-${random.bytes(COPY_ID_BYTES).toString('hex')}`
}

function parseLabel(label: string): Omit<Label, 'name'> | undefined {
  const [, number, year, month, day, hour, minute, second] = LABEL.exec(label) ?? []
  if (number === undefined) return undefined
  // biome-ignore lint/style/noRestrictedGlobals: it converts a given time, and reads no clock
  const takenAtMs = new Date(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`).getTime()
  return Number.isNaN(takenAtMs) ? undefined : { number: Number(number), takenAtMs }
}

function digits(number: number): string {
  return String(number).padStart(6, '0')
}
