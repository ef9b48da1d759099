import type { Style } from './style'
import { renderJson, renderMessage } from './value'

/**
 * Formats a log line for people: time, level, event, fields. Control characters are escaped, so
 * that untrusted text stays on one line and cannot control the terminal. Pure.
 *
 * @param json A line of JSON from the log. Any other text is only escaped.
 */
export function renderLogLine(json: string, style: Style): string {
  const line = parse(json)
  if (line === undefined) return oneLine(json.trimEnd())
  const { time, level, event, pid: _, ...fields } = line
  const words = [
    style.dim(localTime(String(time))),
    levelMark(String(level), style),
    oneLine(String(event)),
  ]
  const stacks: string[] = []
  for (const [name, value] of Object.entries(fields)) {
    const { message, stack } = (value ?? {}) as { message?: unknown; stack?: unknown }
    // The logger, pino, writes an error as an object with these two fields.
    const isError = typeof message === 'string' && typeof stack === 'string'
    words.push(`${style.dim(`${oneLine(name)}=`)}${renderField(isError ? message : value)}`)
    if (isError && level === 'error') stacks.push(...framesOf(stack))
  }
  return [words.join(' '), ...stacks.map((frame) => style.dim(frame))].join('\n')
}

interface LogLine {
  readonly [field: string]: unknown
}

function parse(json: string): LogLine | undefined {
  if (!json.startsWith('{')) return undefined
  try {
    const line = JSON.parse(json) as LogLine
    return typeof line.event === 'string' ? line : undefined
  } catch {
    return undefined
  }
}

/** The stack frames of an error, without its message, which may have several lines. */
function framesOf(stack: string): string[] {
  const frames = stack.split('\n').filter((line) => /^ {4}at \S/.test(line))
  return frames.map(oneLine)
}

/** Formats a field. Simple words get no quotes, so that they are easier to read and copy. */
function renderField(value: unknown): string {
  if (Array.isArray(value) && value.length > 0 && value.every(isWord)) return value.join(',')
  return isWord(value) ? value : renderJson(value ?? null)
}

function isWord(value: unknown): value is string {
  return typeof value === 'string' && /^[\w./:@%+[\]-]+$/.test(value)
}

function oneLine(text: string): string {
  return renderMessage(text).replace(/[\t\n]/g, (character) => (character === '\n' ? '\\n' : '\\t'))
}

function localTime(iso: string): string {
  const time = new Date(iso)
  if (Number.isNaN(time.getTime())) return oneLine(iso)
  const two = (number: number) => String(number).padStart(2, '0')
  const date = [time.getFullYear(), two(time.getMonth() + 1), two(time.getDate())].join('-')
  const clock = [time.getHours(), time.getMinutes(), time.getSeconds()].map(two).join(':')
  return `${date} ${clock}.${String(time.getMilliseconds()).padStart(3, '0')}`
}

function levelMark(level: string, style: Style): string {
  const mark = oneLine(level).padEnd('error'.length)
  if (level === 'error') return style.red(mark)
  if (level === 'warn') return style.yellow(mark)
  return level === 'info' ? style.green(mark) : style.dim(mark)
}
