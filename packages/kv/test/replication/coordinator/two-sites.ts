import { partitionOfKey } from '@cassiopeia/placement'
import {
  type CassioError,
  ConsistencyLevel,
  cellBytes,
  cellValue,
  keyHash,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import { type NodeOptions, type SimulatedCluster, startCluster } from '@cassiopeia/server'
import type { Requester } from '../../../src/replication/coordinator/operation'

export const EAST = 0
export const WEST = 3
/** The time that an SDK gives its first attempt. */
export const ATTEMPT_MS = 250

/** Nodes 0 to 2 are in the home, east, and nodes 3 to 5 in west. Comparisons do not run. */
export async function startSites(
  latencyMs = 40,
  node: Partial<NodeOptions> = {},
  seed = 1,
): Promise<SimulatedCluster> {
  const cluster = await startCluster({
    simulated: true,
    seed,
    datacenters: { east: 3, west: 3 },
    latencyMs,
    node: { partitionBits: 10, home: 'east', repairLagMs: 3_600_000, ...node },
  })
  await cluster.advance(1_500)
  return cluster
}

/** The outcome of a request: the value that was found, or the error. */
export interface Answer {
  readonly value?: string
  readonly error?: CassioError
  readonly tookMs: number
}

/** Requests to one coordinator, each a single attempt. They never reject. */
export class Door {
  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly index: number,
    private readonly timeoutMs = 2_000,
  ) {}

  /** @param name Set for a write that is repeated. */
  set(key: string, value: string, level: ConsistencyLevel, name?: string): Promise<Answer> {
    const { writes } = this.cluster.node(this.index).coordinator
    const cell = cellOf(key, value)
    return this.ask(Buffer.from(key), (requester, deadlineMs, partition, hash) => {
      const code = ConsistencyLevel[level]
      if (name === undefined) writes.put(requester, 0, code, deadlineMs, cell, 0, partition, hash)
      else writes.putAgain(requester, 0, code, deadlineMs, cell, 0, partition, hash, name)
    })
  }

  get(key: string, level: ConsistencyLevel): Promise<Answer> {
    const { reads } = this.cluster.node(this.index).coordinator
    const bytes = Buffer.from(key)
    return this.ask(bytes, (requester, deadlineMs, partition, hash) => {
      const code = ConsistencyLevel[level]
      reads.get(requester, 0, code, deadlineMs, bytes, 0, bytes.length, partition, hash)
    })
  }

  private ask(
    key: Buffer,
    begin: (requester: Requester, deadlineMs: number, partition: number, hash: number) => void,
  ): Promise<Answer> {
    const { shared } = this.cluster.node(this.index).coordinator
    const { time, timers } = shared.ports
    const partition = partitionOfKey(key, shared.view!.table.partitionBits)
    return new Promise((resolve) => {
      timers.soon(() => {
        const startedMs = time.refresh()
        const end = (answer: object) => resolve({ ...answer, tookMs: time.nowMs - startedMs })
        const requester: Requester = {
          onWritten: () => end({}),
          onFound: (_, cell, at) => end({ value: cellValue(cell, at).toString() }),
          onNotFound: () => end({}),
          onFailed: (_, error) => end({ error }),
        }
        begin(requester, startedMs + this.timeoutMs, partition, keyHash(key, 0, key.length))
      })
    })
  }
}

/** The value in each node's own store; undefined for a node that is down. */
export function copiesOf(cluster: SimulatedCluster, key: string): Promise<(string | undefined)[]> {
  const bytes = Buffer.from(key)
  const read = (index: number) =>
    new Promise<string | undefined>((resolve, reject) => {
      if (!cluster.isRunning(index)) return resolve(undefined)
      const { store, view } = cluster.node(index).coordinator.shared
      const partition = partitionOfKey(bytes, view!.table.partitionBits)
      const sink = {
        onRead: (_: number, cell: Buffer | undefined, at: number) =>
          resolve(cell && cellValue(cell, at).toString()),
        onReadFailed: (_: number, error: CassioError) => reject(error),
      }
      store.read(bytes, 0, bytes.length, partition, keyHash(bytes, 0, bytes.length), sink, 0)
    })
  return cluster.run(Promise.all(cluster.contactPoints.map((_, index) => read(index))))
}

/** A cell without a stamp. */
export function cellOf(key: string, value: string): Buffer {
  const [keyBytes, bytes] = [Buffer.from(key), Buffer.from(value)]
  const cell = Buffer.alloc(cellBytes(keyBytes.length, bytes.length))
  writeCell(cell, 0, keyBytes, bytes, 0, ValueKind.bytes)
  return cell
}

export function keysOf(count: number, prefix = 'key'): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}/${String(i).padStart(6, '0')}`)
}
