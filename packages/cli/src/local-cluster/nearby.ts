import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { shellWord } from '@cassiopeia/env'
import { addressOf } from './ports'
import { type ClusterState, caPath, readState } from './state-file'
import { isNodeRunning } from './stop-processes'

/** A running cluster that `cassio cluster start` has started. */
export interface NearbyCluster {
  /** Addresses of the running nodes. */
  readonly addresses: string[]
  readonly secretFile: string | undefined
  /** Files with further secrets that the nodes accept, separated by commas. */
  readonly secretFileAlso?: string | undefined
  /** The CAs of the nodes' certificates. */
  readonly caFile?: string | undefined
  /** The nodes' certificate file. Absent if the certificate is derived from the secret. */
  readonly certificateFile?: string | undefined
}

/** A directory with more folders than this is not searched. */
const FOLDERS_MAX = 1_000

/**
 * Finds a running cluster for a command that was given no address. Looks in `directory`/data, then
 * in `directory`. Failing that, returns the cluster in another subfolder, if there is exactly one.
 */
export function findNearbyCluster(directory: string): NearbyCluster | undefined {
  const known = runningIn(join(directory, 'data')) ?? runningIn(directory)
  if (known !== undefined) return known
  const [first, second] = foldersWithClusters(directory)
  return first === undefined || second !== undefined ? undefined : runningIn(first)
}

/** Returns a "did you mean" hint that names the clusters running in subfolders, or ''. */
export function hintAtNearby(verb: string): string {
  const commands = foldersWithClusters('.').map((folder) => {
    return `cassio cluster ${verb} --data ${shellWord(folder)}`
  })
  return commands.length === 0 ? '' : `; did you mean: ${commands.join(', ')}`
}

function foldersWithClusters(directory: string): string[] {
  const folders = foldersOf(directory).map((name) => join(directory, name))
  return folders.filter((folder) => runningIn(folder) !== undefined)
}

function runningIn(directory: string): NearbyCluster | undefined {
  let state: ClusterState | undefined
  try {
    state = readState(directory)
  } catch {
    // This is only a search, so skip a directory whose state file is unreadable.
    return undefined
  }
  const running = state?.nodes.filter(isNodeRunning) ?? []
  if (running.length === 0) return undefined
  return {
    addresses: running.map(({ port }) => addressOf(port)),
    secretFile: state?.secretFile ?? undefined,
    ...(state?.tls ? { caFile: caPath(directory) } : {}),
  }
}

function foldersOf(directory: string): string[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true })
    const folders = entries.filter((entry) => entry.isDirectory()).map(({ name }) => name)
    return folders.length > FOLDERS_MAX ? [] : folders
  } catch {
    return []
  }
}
