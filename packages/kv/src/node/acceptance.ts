import { type Disk, unlessMissing } from '@cassiopeia/env'
import { removeIfThere, syncDirectory } from '@cassiopeia/storage'
import { ACCEPT_FILE } from './set-aside'

/**
 * An operator can accept only what the node has reported. Otherwise a forgotten `accept-damage`
 * would give up data that other nodes could have supplied, or that a salvage could have saved.
 *
 * The record `losses` lists what a running node repairs. A start that stops or waits must leave
 * that record alone, so it notes each loss as an empty file, which usually fits on a full disk.
 * Damaged blocks are noted in the same way.
 */
const REPORTED = 'reported-'

/** Notes that an operator has been told of these losses. */
export async function noteReported(
  disk: Disk,
  directory: string,
  losses: readonly string[],
): Promise<void> {
  for (const loss of losses) {
    await (await disk.open(`${directory}/${REPORTED}${loss}`, 'append')).close()
  }
  await syncDirectory(disk, directory)
}

/** The losses that `noteReported` has noted, given the names of a directory's files. */
export function reportedIn(names: readonly string[]): string[] {
  return names.flatMap((name) => (name.startsWith(REPORTED) ? name.slice(REPORTED.length) : []))
}

/** Removes `accept-damage` and the notes, so that they cover no later loss. */
export async function endAcceptance(disk: Disk, directory: string): Promise<void> {
  const all = (await unlessMissing(disk.list(directory))) ?? []
  const names = all.filter((name) => name === ACCEPT_FILE || name.startsWith(REPORTED))
  for (const name of names) await removeIfThere(disk, `${directory}/${name}`)
  if (names.length > 0) await syncDirectory(disk, directory)
}
