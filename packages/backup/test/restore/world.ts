import { MemoryBucket } from '@cassiopeia/bucket'
import { CassioClient, type ClientOptions, StoredValue } from '@cassiopeia/client'
import { cellSize, sha256Hex } from '@cassiopeia/protocol'
import { type Internal, insideOf } from '../../../../test/inside'
import { FixedDeadline } from '../../../client/src/connection/fixed-deadline'
import {
  type SimulatedCluster,
  type SimulatedClusterOptions,
  startCluster,
} from '../../../server/src'
import {
  type CellPage,
  CollectionDigest,
  Repository,
  RepositorySource,
  type RestoreOptions,
  type RestoreResult,
  type SavedPoint,
  Scratch,
} from '../../src'
import { partitionOfCell } from '../../src/cells/cell-pages'
import { restore } from '../../src/restore/restore'
import { ClientCluster } from '../../src/runner/client-cluster'
import { Runner, type RunnerOptions, type SavedBackup } from '../../src/runner/runner'

export const SECRET = 'a secret of more than twenty characters'
export const KEY: Buffer = Buffer.from('0123456789abcdef'.repeat(4))

export interface RunOptions extends Partial<RestoreOptions> {
  readonly login?: ClientOptions
  readonly cluster?: string
  readonly atMs?: number
  /** Changes the point before it is used. */
  readonly alter?: (point: SavedPoint) => SavedPoint | Promise<SavedPoint>
}

/** A simulated cluster with a root client, whose backups go to a bucket in memory. */
export class Site {
  private processes = 0

  private constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
    readonly bucket: MemoryBucket,
    private readonly login: ClientOptions,
  ) {}

  /** @param from The site whose bucket it shares. Its clock is behind that site's. */
  static async start(
    seed: string | number,
    options: Omit<SimulatedClusterOptions, 'simulated'>,
    from?: Site,
  ): Promise<Site> {
    const node = { partitionBits: 10, ...options.node }
    const size = options.datacenters === undefined && { nodes: 1 }
    const cluster = await startCluster({ simulated: true, seed, ...size, ...options, node })
    return Site.on(cluster, node.secret, from)
  }

  /** Like `start`, with a cluster that runs already. */
  static async on(cluster: SimulatedCluster, secret?: string, from?: Site): Promise<Site> {
    const login = secret === undefined ? {} : { secret }
    const ports = cluster.clientPorts()
    const client = new CassioClient({ contactPoints: cluster.contactPoints, ports, ...login })
    await cluster.run(client.connect())
    return new Site(cluster, client, from?.bucket ?? new MemoryBucket(), login)
  }

  run<Result>(work: Promise<Result> | (() => Promise<Result>)): Promise<Result> {
    return this.cluster.run(work)
  }

  /** Returns a client in another datacenter. It ends with the cluster. */
  async clientIn(datacenter: string): Promise<CassioClient> {
    const { cluster, login } = this
    const ports = cluster.clientPorts(`client-${datacenter}`, datacenter)
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports,
      datacenter,
      ...login,
    })
    await this.run(client.connect())
    return client
  }

  backUp(options: RunnerOptions = {}, client = this.client): Promise<SavedBackup> {
    const ports = this.cluster.clientPorts()
    const repository = new Repository(this.bucket, ports.random, { key: KEY })
    return this.run(
      new Runner(new ClientCluster(client, ports), repository, ports, options).backUp(),
    )
  }

  /** Begins a restore of the latest point in a new process. It needs virtual time. */
  begin({ login = this.login, alter = (point) => point, ...options }: RunOptions = {}) {
    const process = this.cluster.simulation.process(`restore-${++this.processes}`)
    const { ports } = process
    const client = new CassioClient({ contactPoints: this.cluster.contactPoints, ports, ...login })
    const repository = new Repository(this.bucket, ports.random, { key: KEY })
    const scratch = new Scratch(ports, '/')
    const chooseLine = () => Promise.reject(new Error('no line can be proposed'))
    const source = new RepositorySource(repository, {
      ...options,
      ports,
      scratch,
      choice: '',
      chooseLine,
    })
    const open = source.open.bind(source)
    source.open = async (...call) => alter(await open(...call))
    const confirm = async () => true
    const result = client
      .connect()
      .then(() => restore(client, source, { ports, scratch, confirm, ...options }))
      .finally(() => source.close())
      .finally(() => client.disconnect())
    return { process, result }
  }

  async restore(options?: RunOptions) {
    const result = await this.run(() => this.begin(options).result)
    return result as Exclude<RestoreResult, { outcome: 'done-before' }>
  }

  /** Delays the first node's answers about the record, so that only its lease can stop a run. */
  delayReports(): void {
    const { members } = insideOf(this.cluster.node(0)) as Internal
    const answer = members.answer.bind(members)
    members.answer = async (...call: unknown[]) => {
      if (call[0] === 'restore-report') await this.cluster.simulation.sleep(3_000)
      return answer(...call)
    }
  }

  /** All keys and files, in a form that is the same for equal contents. */
  contents(): Promise<Record<string, unknown>> {
    const { client } = this
    return this.run(async () => {
      const found: Record<string, unknown> = {}
      const entries = client.scan<StoredValue>({ valueEncoding: 'stored', keyEncoding: 'buffer' })
      for await (const { key, value, expiresAtMs, collection } of entries) {
        const content = collection
          ? await this.digestOf(key)
          : `${value.kind} ${sha256Hex(value.bytes)}`
        found[key.toString('latin1')] = [content, expiresAtMs]
      }
      for await (const info of client.files.list()) {
        const parts: Buffer[] = []
        for await (const part of (await client.files.get(`sha1:${info.sha1}`))!.content)
          parts.push(part)
        found[`file ${info.key}`] = [info, sha256Hex(Buffer.concat(parts))]
      }
      return found
    })
  }

  private async digestOf(key: Buffer): Promise<CollectionDigest> {
    const digest = new CollectionDigest()
    for await (const { stored } of this.client.itemPages(key)) digest.add(stored!.bytes)
    return digest
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.close()
  }
}

/** Gives each cell a page of its own, so that a small point has many positions. */
export function inSmallPages(point: SavedPoint): SavedPoint {
  async function* cells(options?: Parameters<SavedPoint['cells']>[0]): AsyncGenerator<CellPage> {
    for await (const page of point.cells(options)) {
      for (let at = 0; at < page.cells.length; at += cellSize(page.cells, at)) {
        const partition = partitionOfCell(page.cells, at, point.partitionBits)
        const cell = page.cells.subarray(at, at + cellSize(page.cells, at))
        yield { cells: cell, firstPartition: partition, lastPartition: partition }
      }
    }
  }
  return { ...point, cells }
}

/** Plants a bug, until Jest restores its mocks: a run's lease limits none of its requests. */
export function plantEndlessLease(): void {
  jest.spyOn(FixedDeadline.prototype, 'covers').mockReturnValue(true)
  jest.spyOn(FixedDeadline.prototype, 'on').mockReturnValue(Number.POSITIVE_INFINITY)
}

export function dataType(bytes: Buffer): StoredValue {
  return new StoredValue('dataType', bytes)
}

export async function textsIn(site: Site, name: string): Promise<Record<string, unknown>> {
  const found: Record<string, unknown> = {}
  await site.run(async () => {
    for await (const { key, value } of site.client.keyspace(name).scan()) found[key] = value
  })
  return found
}

export function fill(site: Site, name: string, count: number, value: string): Promise<unknown> {
  const entries = Array.from({ length: count }, (_, i) => [`k${i}`, value] as const)
  return site.run(site.client.keyspace(name).setMany(entries))
}

export async function prove(site: Site): Promise<void> {
  await site.cluster.advance(200)
  await site.run(site.client.repair())
}
