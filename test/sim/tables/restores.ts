import { MemoryBucket } from '@cassiopeia/bucket'
import {
  type CellPage,
  Repository,
  RepositorySource,
  type SavedPoint,
  Scratch,
} from '../../../packages/backup/src'
import { gapsOf } from '../../../packages/backup/src/repository/manifest'
import { restore } from '../../../packages/backup/src/restore/restore'
import { ClientCluster } from '../../../packages/backup/src/runner/client-cluster'
import { Runner } from '../../../packages/backup/src/runner/runner'
import type { Span } from './cql-client'
import type { Stage } from './stage'

const KEY = Buffer.alloc(32, 'k')
const RETRY_MS = 1_000
/** A restore stalls for this long, so that the sweep meets the tables that it fills. */
const STALL_MS = 7_000
const AWAY_MS = 1_500

/** Takes one backup among the faults, and later replaces the tables by those of the backup. */
export class Restores {
  private readonly repository: Repository
  private taken: Span | undefined
  private away: Promise<void> | undefined

  constructor(private readonly stage: Stage) {
    const { random } = stage.scene.portsOf(0)
    this.repository = new Repository(new MemoryBucket(), random, { key: KEY })
  }

  /** Tries until a backup has succeeded, or the faults are over. */
  async backUp(afterMs: number): Promise<void> {
    const { scene } = this.stage
    await scene.sleep(afterMs)
    const ports = scene.portsOf(0)
    const client = await scene.sdk(0, { keyspace: undefined })
    while (this.taken === undefined && !scene.isOver) {
      const invokeMs = scene.nowMs
      const runner = new Runner(new ClientCluster(client, ports), this.repository, ports, {})
      const { value } = await scene.attempt('backup', () => runner.backUp())
      // `cassio backup` exits with 1 if a keyspace was unavailable.
      const isComplete = value !== undefined && gapsOf(value.manifest) === undefined
      if (isComplete) this.taken = { invokeMs, completeMs: scene.nowMs }
      else await scene.sleep(RETRY_MS)
    }
  }

  /** @returns when the backup was taken; undefined if there is none. */
  async restore(): Promise<Span | undefined> {
    const { scene } = this.stage
    if (this.taken === undefined) return undefined
    const ports = scene.portsOf(0)
    const scratch = new Scratch(ports, '/')
    const chooseLine = () => Promise.reject(new Error('the repository has one line'))
    const source = new RepositorySource(this.repository, { ports, scratch, choice: '', chooseLine })
    const open = source.open.bind(source)
    source.open = async (...call) => this.stalling(await open(...call))
    const client = await scene.sdk(0, { keyspace: undefined })
    const { error } = await scene.attempt('restore', () =>
      restore(client, source, { ports, scratch, confirm: async () => true }),
    )
    await source.close()
    if (this.away !== undefined) await this.away
    if (error !== undefined) scene.wrong('restore-fails', error)
    this.stage.count('cql restores')
    return error === undefined ? this.taken : undefined
  }

  private stalling(point: SavedPoint): SavedPoint {
    const { scene } = this.stage
    const interrupt = () => this.interrupt()
    async function* cells(options?: Parameters<SavedPoint['cells']>[0]): AsyncGenerator<CellPage> {
      interrupt()
      yield* point.cells(options)
      if (scene.random.chance(0.3)) await scene.sleep(STALL_MS)
    }
    return { ...point, cells }
  }

  /** In runs with indexes, a node may be away while the tables are filled. */
  private interrupt(): void {
    const { scene, tables, serving } = this.stage
    const { lives, simulation } = scene.world
    if (!tables.workloads.includes('indexes') || scene.isCalm || this.away !== undefined) return
    if (serving.length < 3 || scene.random.chance(0.5)) return
    const node = scene.pick(serving)
    simulation.at(scene.nowMs, () => lives.bury(node))
    simulation.at(scene.nowMs + AWAY_MS, () => lives.revive(node))
    this.away = scene.sleep(AWAY_MS + STALL_MS)
    this.stage.count('cql restoresInterrupted')
  }
}
