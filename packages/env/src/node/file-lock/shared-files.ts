/** Reads and removes the files of a lock, which other processes use and remove at any time. */

import { promises } from 'node:fs'
import { systemCode } from '../../system-error'
import { patiently } from '../disk/held-files'

/** The text of a file; undefined if it does not exist. */
export async function readIfExists(path: string): Promise<string | undefined> {
  let text: string | undefined
  const read = async (): Promise<void> => {
    text = await promises.readFile(path, 'utf8')
  }
  // Windows refuses to open a deleted file until its last reader has closed it.
  await patiently(read).catch(ignoreMissing)
  return text
}

export function removeIfExists(path: string): Promise<void> {
  return patiently(() => promises.unlink(path)).catch(ignoreMissing)
}

function ignoreMissing(error: unknown): void {
  if (systemCode(error) !== 'ENOENT') throw error
}
