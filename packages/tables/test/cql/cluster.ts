import {
  type CqlConnection,
  type CqlConnectionOptions,
  CqlError,
  CqlErrorCode,
  type CqlRunOptions,
  type CqlSession,
  type CqlSessionOptions,
  loadClient,
} from '@cassiopeia/cql'
import { parseAddress } from '@cassiopeia/protocol'
import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { withCluster } from '../../../kv/test/node/support'
import { PageBuilder } from '../../../storage/src/engine/range/page-builder'

/** The keyspace that `withTables` creates and uses. */
export const KEYSPACE = 'ks'

export interface TableOptions extends Omit<SimulatedClusterOptions, 'simulated'> {
  /** The replication of `KEYSPACE`, as a CQL map. By default, up to three replicas. */
  readonly replication?: string
  /** Statements that run before the test, such as `CREATE TABLE`. */
  readonly schema?: readonly string[]
}

/** A simulated cluster, and a CQL session that sends its statements to all nodes in turn. */
export class TableWorld {
  readonly session: CqlSession
  private readonly clients: { close(): void }[] = []

  constructor(
    readonly cluster: SimulatedCluster,
    private readonly login: CqlConnectionOptions = {},
  ) {
    this.session = this.newSession()
  }

  /** Runs a statement, lets time pass until it is answered, and returns the rows of all pages. */
  run(
    text: string,
    values: readonly unknown[] = [],
    options: CqlRunOptions = {},
  ): Promise<Record<string, unknown>[]> {
    return this.cluster.run(this.session.run(text, values, options))
  }

  /** Runs a statement, and returns how many cells the stores of all nodes have read in ranges. */
  async cellsReadBy(text: string, options?: CqlRunOptions): Promise<number> {
    const added = jest.spyOn(PageBuilder.prototype, 'add')
    try {
      await this.run(text, [], options)
      return added.mock.calls.length
    } finally {
      added.mockRestore()
    }
  }

  /** Returns the error with which a statement fails. */
  failure(text: string, values?: readonly unknown[], options?: CqlRunOptions): Promise<CqlError> {
    return failureOf(this.run(text, values, options))
  }

  /** Returns another session, on some nodes or on all. Its calls need `cluster.run`. */
  newSession(nodes?: readonly number[], options: CqlSessionOptions = {}): CqlSession {
    const { contactPoints } = this.cluster
    const addresses = nodes?.map((index) => contactPoints[index]!) ?? contactPoints
    const all = { ...this.login, keyspace: this.session?.keyspace, ...options }
    const ports = this.cluster.clientPorts()
    const session = new (loadClient().CqlSession)(ports, addresses.map(parseAddress), all)
    this.clients.push(session)
    return session
  }

  /** Opens a connection to one node. It repeats nothing, and leaves timestamps to the node. */
  async connect(index = 0, options: CqlConnectionOptions = {}): Promise<CqlConnection> {
    const { cluster } = this
    const address = parseAddress(cluster.contactPoints[index]!)
    const all = { ...this.login, keyspace: this.session.keyspace, ...options }
    const opening = loadClient().CqlConnection.open(cluster.clientPorts(), address, all)
    const connection = await cluster.run(opening)
    this.clients.push(connection)
    return connection
  }

  close(): void {
    for (const client of this.clients) client.close()
  }
}

/** Runs `body` on a simulated cluster, by default of three nodes, that has the keyspace `ks`. */
export async function withTables(
  { replication, schema = [], ...options }: TableOptions,
  body: (world: TableWorld, cluster: SimulatedCluster) => Promise<void>,
): Promise<void> {
  const node = { partitionBits: 10, ...options.node }
  await withCluster({ ...options, node }, async (cluster) => {
    const world = new TableWorld(cluster, { password: node.secret })
    const factor = Math.min(3, cluster.contactPoints.length)
    const simple = `{'class': 'SimpleStrategy', 'replication_factor': ${factor}}`
    try {
      await world.run(`CREATE KEYSPACE ${KEYSPACE} WITH replication = ${replication ?? simple}`)
      await world.run(`USE ${KEYSPACE}`)
      for (const statement of schema) await world.run(statement)
      await body(world, cluster)
    } finally {
      world.close()
      // A paused node cannot stop, and the deadlock would hide the test's own failure.
      for (const index of cluster.contactPoints.keys()) {
        if (cluster.machine(index).paused) cluster.resume(index)
      }
    }
  })
}

/** Returns node 2, or node 1 if node 2 leads the voters: its pause would hold up changes. */
export function followerOf(cluster: SimulatedCluster): number {
  return insideOf(cluster.node(2)).membership.changes.authority.isLeader ? 1 : 2
}

/** Returns the CqlError with which `work` fails. */
export async function failureOf(work: Promise<unknown>): Promise<CqlError> {
  try {
    await work
  } catch (error) {
    if (error instanceof CqlError) return error
    throw error
  }
  throw new Error('the request has succeeded')
}

/** The name of an error's code in `CqlErrorCode`, such as 'invalid'. */
export function codeNameOf({ code }: CqlError): string {
  return Object.entries(CqlErrorCode).find(([, each]) => each === code)![0]
}
