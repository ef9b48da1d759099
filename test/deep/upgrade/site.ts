import assert from 'node:assert/strict'
import { request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as presentSdk from '@cassiopeia/client'
import { secretAuthorities } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { sqlite } from '@cassiopeia/sql'
import { Client as CqlDriver, types } from 'cassandra-driver'
import { Redis } from 'ioredis'
import type { Released } from '../../formats/released'
import { CASSIO, type Child, cassio, startCassio } from '../../integration/processes'
import {
  CLIENT_DEADLINES,
  type Cleanup,
  COMMAND_DEADLINES,
  DEADLINE_MS,
  until,
} from '../../integration/world'

/** The command and the packages of one version. */
export interface Version extends Released {
  readonly sqlite: typeof sqlite
}

export const PRESENT: Version = { program: CASSIO, sdk: presentSdk, sqlite }

export function versionIn(checkout: string): Version {
  return {
    program: join(checkout, 'packages/cli/bin/cassio.js'),
    sdk: require(join(checkout, 'packages/client')),
    sqlite: require(join(checkout, 'packages/sql')).sqlite,
  }
}

interface Cluster {
  readonly addresses: string[]
  readonly secret: string | undefined
  readonly nodes: readonly { readonly address: string; readonly isRunning: boolean }[]
}

/** A cluster with a secret, as the programs of one version reach it in each protocol, with TLS. */
export class Site {
  /** Logged in as root. */
  readonly client: presentSdk.CassioClient
  private readonly redisClients: Redis[]
  private turn = 0

  private constructor(
    readonly cluster: Cluster,
    readonly version: Version,
    readonly cleanup: Cleanup,
    readonly ca: string,
  ) {
    this.client = this.newClient({ secret: cluster.secret! })
    this.redisClients = cluster.nodes.map((_, index) => {
      // A command that was sent again after a lost connection could take effect twice.
      const redis = new Redis({ ...this.redisOptions(index), maxRetriesPerRequest: 0 })
      cleanup.add(() => redis.disconnect())
      return redis.on('error', () => {})
    })
  }

  static async open(cluster: Cluster, version: Version, cleanup: Cleanup): Promise<Site> {
    const ca = String(await secretAuthorities([cluster.secret!]))
    const site = new Site(cluster, version, cleanup, ca)
    await site.client.connect()
    return site
  }

  newClient(login: presentSdk.ClientOptions): presentSdk.CassioClient {
    const client = new this.version.sdk.CassioClient({
      contactPoints: this.cluster.addresses,
      tls: { ca: this.ca },
      ...CLIENT_DEADLINES,
      ...login,
    })
    this.cleanup.add(() => client.disconnect())
    return client
  }

  redisOptions(node: number): { host: string; port: number; password: string; tls: object } {
    const { host, port } = parseAddress(this.cluster.addresses[node]!)
    return { host, port, password: this.cluster.secret!, tls: { ca: this.ca } }
  }

  /** Returns the connections to the nodes by turns, as a load balancer would. */
  redis(): Promise<Redis> {
    return until('a Redis client is connected', () => {
      const redis = this.nextOf(this.redisClients)
      return redis.status === 'ready' && redis
    })
  }

  /** Sends a request to the running nodes by turns, and returns the body of a good answer. */
  http(method: string, path: string, body?: string): Promise<string> {
    const { address } = this.nextOf(this.cluster.nodes.filter(({ isRunning }) => isRunning))
    const options = { method, ca: this.ca, auth: `default:${this.cluster.secret}` }
    return new Promise((resolve, reject) => {
      request(`https://${address}${path}`, options, (answer) => {
        const status = answer.statusCode!
        const settle = (said: string) =>
          status < 300 ? resolve(said) : reject(new Error(`${status} ${said.trim()}`))
        text(answer).then(settle, reject)
      })
        .on('error', reject)
        .end(body)
    })
  }

  /** Returns Cassandra's driver, not yet connected, with these nodes as its contact points. */
  cql(contactPoints: string[], localDataCenter: string): CqlDriver {
    const driver = new CqlDriver({
      contactPoints,
      localDataCenter,
      // The driver dials peers at this port.
      protocolOptions: { port: parseAddress(contactPoints[0]!).port },
      credentials: { username: 'default', password: this.cluster.secret! },
      sslOptions: { ca: this.ca },
      socketOptions: { connectTimeout: DEADLINE_MS, readTimeout: DEADLINE_MS },
      queryOptions: { prepare: true, consistency: types.consistencies.quorum },
    })
    this.cleanup.add(() => driver.shutdown())
    return driver
  }

  /** Runs the version's command, which must succeed, and returns its output. */
  async cassio(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await cassio(args, this.cleanup, this.spawnOptions)
    assert.equal(code, 0, `cassio ${args.join(' ')}:\n${stdout}${stderr}`)
    return stdout
  }

  /** Starts the version's command. */
  start(...args: string[]): Child {
    return startCassio(args, this.cleanup, this.spawnOptions)
  }

  private get spawnOptions() {
    const { addresses, secret } = this.cluster
    const login = { CASSIO_CONTACT: addresses.join(), CASSIO_SECRET: secret! }
    return { program: this.version.program, environment: { ...COMMAND_DEADLINES, ...login } }
  }

  private nextOf<Item>(items: readonly Item[]): Item {
    this.turn += 1
    return items[this.turn % items.length]!
  }
}

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}
