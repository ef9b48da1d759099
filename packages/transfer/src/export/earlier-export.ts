import { constants } from 'node:fs'
import { copyFile, link, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { encodingByMark } from '@cassiopeia/protocol'
import { fileError } from '../common/errors'
import { openInput } from '../common/open-input'

/** This much of an export includes the cluster's id, which precedes any text from the user. */
const HEAD_BYTES = 1_024

/**
 * If `path` holds an export of another cluster, keeps it under a second name before a new export
 * replaces it. After a disaster, a nightly job may export the new, empty cluster, and must not
 * destroy the old cluster's backup.
 * @returns the second name; undefined if there is no such export at `path`.
 */
export async function keepExportOfOtherCluster(
  path: string,
  clusterId: string,
): Promise<string | undefined> {
  const earlier = await headerOf(path).catch(() => undefined)
  if (earlier === undefined || earlier.clusterId === clusterId) return undefined
  const prefix = `${earlier.clusterId.slice(0, 8)}-${earlier.exportedAt.replace(/\D/g, '')}`
  const kept = join(dirname(path), `${prefix}-${basename(path)}`)
  try {
    // Fall back to a copy, because not all file systems have hard links.
    await link(path, kept).catch(() => copyFile(path, kept, constants.COPYFILE_EXCL))
  } catch (error) {
    const isKept = (await stat(kept).catch(() => undefined))?.size === (await stat(path)).size
    if (!isKept) throw fileError(kept, error, `Move ${path} away: it is from another cluster.`)
  }
  return kept
}

async function headerOf(
  path: string,
): Promise<{ clusterId: string; exportedAt: string } | undefined> {
  const { chunks } = await openInput(path, () => {
    throw new TypeError('an earlier export is a file')
  })
  for await (const chunk of chunks) {
    const head = new TextDecoder(encodingByMark(chunk)).decode(chunk.subarray(0, HEAD_BYTES))
    const header = /"cassiopeia-export".*?"exportedAt":"([^"]+)".*?"clusterId":"([\w-]+)"/.exec(
      head,
    )
    return header === null ? undefined : { exportedAt: header[1]!, clusterId: header[2]! }
  }
  return undefined
}
