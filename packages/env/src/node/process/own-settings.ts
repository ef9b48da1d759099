import { readFileSync, statSync } from 'node:fs'
import { resolve } from 'node:path'

/** The environment variables of this process. */
export function processVariables(): Readonly<Record<string, string | undefined>> {
  return process.env
}

/**
 * Returns a function that reads the file that a setting names, even after a change of the working
 * directory. It blocks, so use it only for small files, and seldom. A pipe is read only once,
 * because a second read would find nothing, or wait for ever.
 */
export function settingFileReader(path: string): () => Buffer {
  const absolute = resolve(path)
  let piped: Buffer | undefined
  return () => {
    if (piped === undefined && !statSync(absolute).isFile()) piped = readFileSync(absolute)
    return piped ?? readFileSync(absolute)
  }
}
