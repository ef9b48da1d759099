import { closeSync, openSync, readSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { CassioError } from '@cassiopeia/protocol'
import { attributeName, type NodeFlag, splitList } from '../commands/node-flags'
import { configError } from '../commands/secret'
import { readLines } from '../text-input/read-lines'
import {
  type FileSetting,
  type Mistake,
  NoSettings,
  type ParsedSettings,
  parseSettings,
} from './parse-settings'

/** Limits a settings file's size. This is ample, yet rejects a log or dump given by mistake. */
const FILE_BYTES_MAX = 64 * 1024

/** An error lists this many mistakes, and only counts the rest. */
const MISTAKES_SHOWN = 20

/**
 * Reads a file's settings, keyed by the camel-case name of their flag. Relative paths are resolved
 * from the file's directory.
 *
 * @throws CassioError CASSIO_CONFIG when the file cannot be read, is not a settings file, or has
 * mistakes, which the error lists.
 */
export async function readSettingsFile(
  path: string,
  flags: readonly NodeFlag[],
): Promise<ReadonlyMap<string, FileSetting>> {
  const { settings, mistakes } = parse(path, await readFileText(path), flags)
  if (mistakes.length > 0) throw mistakesError(path, mistakes)
  const directory = dirname(resolve(path))
  const resolved = new Map(settings)
  for (const { name, value } of flags) {
    const attribute = attributeName(name)
    const setting = settings.get(attribute)
    if (setting === undefined || !['DIR', 'PATH', 'PATH,...'].includes(value)) continue
    const paths = value === 'PATH,...' ? splitList(setting.text) : [setting.text]
    const text = paths.map((each) => resolve(directory, each)).join(',')
    resolved.set(attribute, { ...setting, text })
  }
  return resolved
}

function parse(path: string, text: string, flags: readonly NodeFlag[]): ParsedSettings {
  try {
    return parseSettings(text, flags)
  } catch (error) {
    if (!(error instanceof NoSettings)) throw error
    throw configError(`${path} is not a settings file: ${error.message}`)
  }
}

export function mistakesError(path: string, mistakes: readonly Mistake[]): CassioError {
  const shown = mistakes.slice(0, MISTAKES_SHOWN)
  const lines = shown.map(({ line, message }) => `  line ${line}: ${message}`)
  const rest = mistakes.length - shown.length
  if (rest > 0) lines.push(`  and ${rest} more`)
  const count = mistakes.length === 1 ? 'a mistake' : `${mistakes.length} mistakes`
  return configError(`${path} has ${count}:\n${lines.join('\n')}`)
}

export async function readFileText(path: string): Promise<string> {
  const bytes = readBounded(path)
  const what = `the settings file ${path}`
  const lines: string[] = []
  try {
    for await (const line of readLines(Readable.from([bytes]), { what })) lines.push(line.text)
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    throw configError(error.message, error.advice)
  }
  return lines.join('\n')
}

/** Reads at most `FILE_BYTES_MAX`. The file may be a pipe or device, whose size is unknown. */
function readBounded(path: string): Buffer {
  const bytes = Buffer.allocUnsafe(FILE_BYTES_MAX + 1)
  let length = 0
  try {
    const file = openSync(path, 'r')
    try {
      for (let read = -1; read !== 0 && length < bytes.length; length += read) {
        read = readSync(file, bytes, length, bytes.length - length, null)
      }
    } finally {
      closeSync(file)
    }
  } catch (error) {
    throw configError(`the settings file cannot be read: ${(error as Error).message}`)
  }
  if (length <= FILE_BYTES_MAX) return bytes.subarray(0, length)
  throw configError(
    `${path} is not a settings file: it is larger than ${FILE_BYTES_MAX / 1024} KiB`,
  )
}
