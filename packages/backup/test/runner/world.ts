import { MemoryBucket, openBucket, SimS3 } from '@cassiopeia/bucket'
import { Simulation } from '@cassiopeia/env'
import { sha256Hex } from '@cassiopeia/protocol'
import { type CellPage, MemoryCells, type PointName, Scratch } from '../../src'
import { openPoint } from '../../src/repository/open-point'
import { Repository } from '../../src/repository/repository'
import { type CheckedPoint, checkPoints } from '../../src/repository/verify'
import {
  Runner,
  type RunnerOptions,
  type RunOptions,
  type SavedBackup,
} from '../../src/runner/runner'
import { ModelCluster, PARTITION_BITS } from './model-cluster'

export const KEY: Buffer = Buffer.from('0123456789abcdef'.repeat(4))
export const HOUR_MS = 3_600_000
export const DAY_MS: number = 24 * HOUR_MS

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

export async function joined(pages: AsyncIterable<CellPage>): Promise<Buffer> {
  return Buffer.concat((await all(pages)).map(({ cells }) => cells))
}

/** Runners in simulated processes, a model of a cluster, and a simulated S3 server. */
export class World {
  readonly simulation: Simulation
  readonly s3: SimS3
  cluster: ModelCluster
  /** The objects that were written a second time, with other bytes. */
  readonly overwritten: string[] = []
  readonly scratch: Scratch
  private count = 0

  /** @param key Null: the backups are not encrypted. */
  constructor(
    seed = 1,
    public key: Buffer | null = KEY,
  ) {
    this.simulation = new Simulation({ seed, guard: true })
    this.s3 = new SimS3(this.simulation)
    this.s3.pageEntriesMax = 50
    this.cluster = new ModelCluster(this.simulation)
    this.scratch = new Scratch(this.simulation.process('reader').ports, '/')
    const { objects } = this.s3
    const set = objects.set.bind(objects)
    objects.set = (name, bytes) => {
      if (objects.get(name)?.equals(bytes) === false) this.overwritten.push(name)
      return set(name, bytes)
    }
  }

  /** The same objects, without the server's faults. */
  get repository(): Repository {
    const bucket = Object.assign(new MemoryBucket(), { objects: this.s3.objects })
    return new Repository(bucket, this.simulation.random('reader'), { key: this.key ?? undefined })
  }

  run<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.simulation.run(work, { limitMs: 400 * DAY_MS })
  }

  /** Starts a process with a runner. */
  start(options: RunnerOptions = {}) {
    const process = this.simulation.process(`runner-${++this.count}`)
    const { ports } = process
    const bucket = openBucket('s3://acme', ports, this.s3)
    const repository = new Repository(bucket, ports.random, { key: this.key ?? undefined })
    const runner = new Runner(this.cluster, repository, ports, { packBytes: 400, ...options })
    return { process, ports, runner }
  }

  /** One run in a new process. */
  backUp(
    options: RunnerOptions & Pick<RunOptions, 'isFull' | 'startsOver'> = {},
  ): Promise<SavedBackup> {
    const { isFull, startsOver } = options
    return this.run(() => this.start(options).runner.backUp({ isFull, startsOver }))
  }

  /** Sets and deletes some keys. */
  change(keys = 12): void {
    const random = this.simulation.random(`change ${++this.count}`)
    for (let i = 0; i < keys; i++) {
      const value = random.chance(0.2) ? undefined : `secret ${random.bytes(20).toString('hex')}`
      this.cluster.set(`key/${random.below(30)}`, value)
    }
  }

  putFile(bytes = 5_000) {
    return this.cluster.putFile(this.simulation.random(`file ${++this.count}`).bytes(bytes))
  }

  names(pattern: RegExp): string[] {
    return [...this.s3.objects.keys()].filter((name) => pattern.test(name))
  }

  verify(cluster = this.cluster): Promise<CheckedPoint[]> {
    return all(checkPoints(this.repository, cluster.id, { readsAll: true }))
  }

  open(point: PointName) {
    return openPoint(this.repository, point, this.scratch)
  }

  /** Reads a point as a restore does, and compares it with the cluster at its cut. */
  async expectRestores(point: PointName, cluster = this.cluster): Promise<void> {
    const saved = await this.open(point)
    const { cells, files } = cluster.snapshots.get(point.takenAtMs)!
    const expected = MemoryCells.of(cells, PARTITION_BITS)
    const found = [await joined(saved.records()), await joined(saved.cells())]
    const wanted = [await joined(expected.records()), await joined(expected.cells())]
    for (const { upload, content } of files) {
      found.push(Buffer.concat(await all(saved.chunksOf(upload))))
      wanted.push(content)
    }
    expect([point.name, ...found.map(sha256Hex)]).toEqual([point.name, ...wanted.map(sha256Hex)])
  }

  /** Every listed point is complete. @returns the points. */
  async expectAllRestore(cluster = this.cluster): Promise<PointName[]> {
    const points = await this.repository.points(cluster.id)
    for (const point of points) await this.run(() => this.expectRestores(point, cluster))
    return points
  }
}
