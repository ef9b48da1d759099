import type { Difference, Progress } from '@cassiopeia/transfer'
import { textOrBytes } from '../shell/parse'
import { renderBar } from './bar'
import { formatBytes, formatDuration } from './units'
import { renderValue } from './value'

/**
 * Renders `[####----]  45%  1,234,000 keys  20s left  51,000/s  123 MiB`. The least important part
 * comes last, as a narrow terminal cuts it off. Pure.
 */
export function renderTransfer(
  { keys, bytes, share }: Progress,
  rate: number,
  leftMs: number | undefined,
  renderCount: (count: number) => string = renderKeys,
): string {
  const parts = share === undefined ? [] : [renderBar(share)]
  parts.push(renderCount(keys))
  if (leftMs !== undefined) parts.push(`${formatDuration(toWholeSeconds(leftMs))} left`)
  if (rate > 0) parts.push(`${wholeNumber(rate)}/s`)
  parts.push(formatBytes(bytes))
  return parts.join('  ')
}

/** Renders `[####----]  45%  1.2 GiB  20s left  230 MiB/s`. `rate` is in bytes per second. */
export function renderFileProgress(
  { bytes, share }: Progress,
  rate: number,
  leftMs: number | undefined,
): string {
  const parts = share === undefined ? [] : [renderBar(share)]
  parts.push(formatBytes(bytes))
  if (leftMs !== undefined) parts.push(`${formatDuration(toWholeSeconds(leftMs))} left`)
  if (rate > 0) parts.push(`${formatBytes(Math.round(rate))}/s`)
  return parts.join('  ')
}

/** Rounds `ms` to the nearest multiple of 1,000, but to at least 1,000. */
function toWholeSeconds(ms: number): number {
  return Math.max(1, Math.round(ms / 1_000)) * 1_000
}

export function renderKeys(keys: number): string {
  return `${wholeNumber(keys)} ${keys === 1 ? 'key' : 'keys'}`
}

export function renderRows(rows: number): string {
  return `${wholeNumber(rows)} ${rows === 1 ? 'row' : 'rows'}`
}

export function renderFiles(files: number): string {
  return `${wholeNumber(files)} ${files === 1 ? 'file is' : 'files are'}`
}

function wholeNumber(number: number): string {
  return Math.round(number).toLocaleString('en')
}

/** One line for a key that differs between a file and the cluster. Pure. */
export function renderDifference({ kind, key, file, cluster }: Difference): string {
  const what = kind.padEnd(KIND_LENGTH)
  const detail = file === undefined ? '' : `  file: ${file}; cluster: ${cluster}`
  return `${what}  ${renderValue(typeof key === 'string' ? key : textOrBytes(key))}${detail}`
}

const KIND_LENGTH = 'missing'.length
