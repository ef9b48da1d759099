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
  /** Paths, separated by commas. */
  readonly secretFileAlso?: string | undefined
  /** The CAs of the nodes' certificates. */
  readonly caFile?: string | undefined
  /** Set if the node does not make its certificate from the secret. */
  readonly certificateFile?: string | undefined
}

/** A directory with more folders than this is not searched. */
const FOLDERS_MAX = 1_000

/**
 * Finds the cluster to use when a command in `directory` names none: the one in its folder `data`,
 * or in the directory itself, or else in another of its folders if only one has a cluster.
 */
export function findNearbyCluster(directory: string): NearbyCluster | undefined {
  const known = runningIn(join(directory, 'data')) ?? runningIn(directory)
  if (known !== undefined) return known
  const [first, second] = foldersWithClusters(directory)
  return first === undefined || second !== undefined ? undefined : runningIn(first)
}

/**
 * Suggests commands for clusters nearby when `cassio cluster VERB` found none; empty if there are
 * none.
 */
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
    // An unreadable state file does not belong to a cluster that could be meant.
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
