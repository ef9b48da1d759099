import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { REMOVE_FOLDER } from './held-files'

/** Creates a new directory in the system's temporary one. `remove` deletes it with its contents. */
export async function temporaryDirectory(
  prefix: string,
): Promise<{ readonly path: string; remove(): Promise<void> }> {
  const path = await mkdtemp(join(tmpdir(), `${prefix}-`))
  return { path, remove: () => rm(path, REMOVE_FOLDER) }
}
