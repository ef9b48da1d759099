import { createHash } from 'node:crypto'
import { SimS3 } from '@cassiopeia/bucket'
import type { CassioClient } from '@cassiopeia/client'
import { collect, connectClient, withCluster } from '../../../../kv/test/node/support'
import type { NodeOptions, SimulatedCluster } from '../../../src'

export const FILES = 's3://acme/files'
const CHUNKS = Buffer.from('\xff\0cassiopeia-files\0c', 'latin1')
/** Text, in twelve chunks of 64 KiB. */
export const CONTENT: string = Array.from({ length: 12_000 }, (_, i) => hashOf(`${i}`)).join('')
export const KEY: string = hashOf(CONTENT)

export function hashOf(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}

export class World {
  readonly s3: SimS3

  constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {
    this.s3 = new SimS3(cluster.simulation)
    Object.assign(cluster.simulation.variables, this.s3.variables)
  }

  async restart(options: Partial<NodeOptions>, indexes?: number[]): Promise<void> {
    for (const index of indexes ?? this.cluster.contactPoints.keys()) {
      await this.cluster.run(this.cluster.restart(index, options))
      await this.cluster.advance(2_000)
    }
  }

  async until(isDone: () => boolean | Promise<boolean>): Promise<void> {
    for (let seconds = 0; !(await isDone()); seconds += 2) {
      if (seconds > 300) throw new Error(`not done: ${JSON.stringify(this.status.problems)}`)
      await this.cluster.advance(2_000)
    }
  }

  get status() {
    return this.cluster.node(0).context.reports.status()
  }

  get problems(): string {
    const found = this.status.problems!.filter(({ kind }) => kind === 'files')
    return found.map(({ message }) => message).join('\n')
  }

  async chunks(): Promise<number> {
    const keys = this.client.keys({ prefix: CHUNKS, keyEncoding: 'buffer' })
    return (await this.cluster.run(collect(keys))).length
  }

  /** Uploads the file, and waits until it lies in the bucket. */
  async moveOut(): Promise<void> {
    await this.cluster.run(this.client.files.put(CONTENT))
    await this.restart({ files: FILES, filesKeep: '5s' })
    await this.until(() => this.status.files?.progress?.files === 1)
  }

  /** The SHA-256 of what the SDK reads. */
  get(): Promise<string> {
    return this.cluster.run(async () => {
      const { content } = (await this.client.files.get(KEY))!
      return hashOf(Buffer.concat(await collect<Buffer>(content)).toString())
    })
  }
}

export function withWorld(
  nodes: number,
  body: (world: World) => Promise<void>,
  node = {},
): Promise<unknown> {
  const options = { nodes, node: { valueBytesMax: 65_536, partitionBits: 10, ...node } }
  return withCluster(options, async (cluster) => {
    await body(new World(cluster, await connectClient(cluster)))
    expect(cluster.fatalErrors).toEqual([])
  })
}
