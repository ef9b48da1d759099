import { isDiskFull, loadScrub } from '@cassiopeia/storage'
import type { DirectoryCheck } from './directory-check'

/**
 * After `accept-damage`, gives up the damaged blocks of the closed store. If no replica of a
 * partition is intact, nothing else lets its keys be read again.
 *
 * The acceptance is recorded first, so that the node's replicas count as incomplete afterwards.
 */
export async function giveUpAcceptedBlocks(
  check: DirectoryCheck,
  directory: string,
): Promise<void> {
  const { disk, clock, logger } = check.ports
  if (!check.areBlocksAccepted) return
  const nowMs = Math.floor(clock.wallMs())
  const lock = await disk.lock(`${directory}/LOCK`)
  try {
    await loadScrub().scrubStore(disk, directory, nowMs, async (paths) => {
      await check.save({ ...check.record, acceptedMs: nowMs })
      await check.aside.link(paths)
      logger.error('damaged blocks are given up', { tables: paths.join() })
    })
  } catch (error) {
    if (!isDiskFull(error)) throw error
    // The store is unchanged, and deletes the new tables when it opens. Only a running node can
    // free space, and its status keeps reporting the blocks.
    logger.error('damaged blocks stay, because the disk has no space for their new tables')
  } finally {
    await lock.release()
  }
}
