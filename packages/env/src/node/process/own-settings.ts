import { readFileSync } from 'node:fs'

/** The environment variables of this process. */
export function processVariables(): Readonly<Record<string, string | undefined>> {
  return process.env
}

/** Reads a file that a setting names. It blocks, so use it only for small files, and seldom. */
export function readSettingFile(path: string): Buffer {
  return readFileSync(path)
}
