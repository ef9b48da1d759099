import {
  closeSync,
  ftruncateSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import type { ProcessIdentity } from '@cassiopeia/env'
import { isDiskFull, makePrivateDirectory, PRIVATE_FILE, renameFileSync } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { hasOwnHost, nameOf, portOf, splitPort } from './ports'

/** `stat` counts a file's size on disk in blocks of this size. */
const BLOCK_BYTES = 512

/**
 * The file `cluster.json` in a local cluster's directory. It lists the nodes and their processes,
 * so that later commands find them. When the cluster stops, the file remains without the processes.
 */
export interface ClusterState {
  readonly version: 1
  /**
   * The device and inode of the directory in which this file was written. If the file now lies in
   * another directory, it is a copy, and its processes belong to the original. Absent in old files.
   */
  readonly directoryId?: string
  readonly replicationFactor: number
  /** The absolute path of the secret file. The secret itself is not stored here. */
  readonly secretFile: string | null
  /** Whether `secretFile` is the file `secret` in the cluster's directory, which may be moved. */
  readonly hasOwnSecret?: boolean
  /** Whether the nodes accept only TLS. */
  readonly tls?: boolean
  /** Whether the cluster was created with --cassandra. */
  readonly cassandra?: boolean
  /** A simulated delay, added to each message between datacenters. */
  readonly latencyMs?: number
  /** The names of the last full start's settings that a later command has to repeat. */
  readonly startedWith?: readonly string[] | undefined
  readonly nodes: readonly NodeState[]
}

export interface NodeState {
  /** In the file, a node beyond 127.0.0.1 has its TCP port here, and also a `host`. */
  readonly port: number
  /** Null if the node is not meant to run. */
  readonly process: ProcessIdentity | null
}

export function statePath(directory: string): string {
  return join(directory, 'cluster.json')
}

/** The absolute path of the secret file that `cluster start --tls` creates. */
export function secretPath(directory: string): string {
  return resolve(directory, 'secret')
}

export function caPath(directory: string): string {
  return join(directory, 'ca.crt')
}

export function nodeDirectory(directory: string, port: number): string {
  return join(directory, nameOf(port).replace(':', '-'))
}

/** The inverse of `nodeDirectory`. Returns undefined for a folder that is not a node's. */
export function portOfFolder(name: string): number | undefined {
  return /^(127\.0\.0\.\d+-)?[1-9]\d{0,4}$/.test(name) ? portOf(name.replace('-', ':')) : undefined
}

export function nodeLogPath(directory: string, port: number): string {
  return join(nodeDirectory(directory, port), 'node.log')
}

/** Identifies a directory. A copy gets another id; a renamed directory keeps its id. */
function directoryId(directory: string): string {
  const { dev, ino } = statSync(directory, { bigint: true })
  return `${dev}:${ino}`
}

/**
 * Reads the state file. If the directory is a copy, the processes are left out, because they belong
 * to the original.
 *
 * @returns undefined when no cluster has been started in `directory`.
 * @throws CassioError CASSIO_CONFIG when the file exists but cannot be read.
 */
export function readState(directory: string): ClusterState | undefined {
  const path = statePath(directory)
  let text: string
  try {
    text = readFileSync(path, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw new CassioError('CASSIO_CONFIG', `${path} cannot be read: ${(error as Error).message}`)
  }
  const stored = parseState(text)
  if (stored !== undefined) {
    const state = stored.hasOwnSecret ? { ...stored, secretFile: secretPath(directory) } : stored
    const isOurs = state.directoryId === undefined || state.directoryId === directoryId(directory)
    return isOurs ? state : withoutProcesses(state)
  }
  throw new CassioError(
    'CASSIO_CONFIG',
    `${path} is not the state file of a local cluster; stop its nodes, if any are running, and delete the file`,
  )
}

/**
 * Replaces the state file atomically. On a full disk that fails, but a cluster must still start and
 * stop. So the file is then overwritten in place, if the new text fits into its blocks.
 */
export function writeState(directory: string, state: ClusterState): void {
  makePrivateDirectory(directory)
  const path = statePath(directory)
  const draftPath = `${path}.${process.pid}`
  const nodes = state.nodes.map((node) =>
    hasOwnHost(node.port) ? { ...node, ...splitPort(node.port) } : node,
  )
  const ours: ClusterState = { ...state, nodes, directoryId: directoryId(directory) }
  const bytes = Buffer.from(`${JSON.stringify(ours, null, 2)}\n`)
  try {
    writeFileSync(draftPath, bytes, { mode: PRIVATE_FILE })
    renameFileSync(draftPath, path)
  } catch (error) {
    rmSync(draftPath, { force: true })
    if (!isDiskFull(error) || !overwrite(path, bytes)) throw error
  }
}

/** Overwrites a file without allocating blocks. Returns false if it is missing or too small. */
function overwrite(path: string, bytes: Buffer): boolean {
  const found = statSync(path, { throwIfNoEntry: false })
  if (found === undefined || found.blocks * BLOCK_BYTES < bytes.length) return false
  const descriptor = openSync(path, 'r+')
  try {
    writeSync(descriptor, bytes)
    ftruncateSync(descriptor, bytes.length)
  } finally {
    closeSync(descriptor)
  }
  return true
}

export function withoutProcesses(state: ClusterState): ClusterState {
  return { ...state, nodes: state.nodes.map((node) => ({ ...node, process: null })) }
}

/** Restores the state from before a start that failed. */
export function restoreState(directory: string, earlier: ClusterState | undefined): void {
  if (earlier === undefined) rmSync(statePath(directory), { force: true })
  else writeState(directory, earlier)
}

/** @returns undefined when the text is not a state of version 1. */
export function parseState(text: string): ClusterState | undefined {
  let state: ClusterState
  try {
    state = JSON.parse(text) as ClusterState
  } catch {
    return undefined
  }
  const isValid =
    state?.version === 1 &&
    isCount(state.replicationFactor) &&
    (state.directoryId === undefined || typeof state.directoryId === 'string') &&
    (state.secretFile === null || typeof state.secretFile === 'string') &&
    (state.latencyMs === undefined || isCount(state.latencyMs)) &&
    Array.isArray(state.startedWith ?? []) &&
    Array.isArray(state.nodes) &&
    state.nodes.length > 0 &&
    state.nodes.every(isNodeState)
  return isValid ? { ...state, nodes: state.nodes.map(withoutHost) } : undefined
}

function withoutHost({ host, ...node }: NodeState & { readonly host?: string }): NodeState {
  return host === undefined ? node : { ...node, port: portOf(`${host}:${node.port}`) }
}

function isNodeState(node: NodeState | null): boolean {
  if (!isCount(node?.port)) return false
  const owner = node!.process
  if (owner === null) return true
  const { startedAs } = owner ?? {}
  return isCount(owner?.pid) && (startedAs === null || typeof startedAs === 'string')
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) > 0
}
