/**
 * The clients of a run with CQL tables:
 *
 * 1. Before the faults, the stamp time may be moved ahead, tables are created, and rows may age.
 * 2. During the faults, each worker makes steps of the run's workloads, and `Ambushes` lose nodes.
 * 3. After the faults, the workloads read everything. The sweep must remove all hidden values.
 * 4. The workers make some more steps, on the rows as the sweep has left them.
 * 5. A backup from step 2 may be restored, and is read. Then all calls are judged.
 * 6. All rows may be deleted. Then no cell must stay.
 */
import { replicationFactorOf } from '../plan'
import type { Scene, Workload } from '../protocols/scene'
import { Ambushes } from './ambushes'
import { batches } from './batches'
import { conditions } from './conditions'
import { counters } from './counters'
import { CqlClient } from './cql-client'
import { indexes } from './indexes/workload'
import { Leftovers } from './leftovers'
import { postings } from './postings'
import { Restores } from './restores'
import { rows } from './rows'
import { schemas } from './schemas'
import { Stage, type TableWorkload } from './stage'
import { sums } from './sums'
import { turns } from './turns'
import { watches } from './watches'

const WORKLOADS = {
  rows,
  conditions,
  turns,
  counters,
  batches,
  schemas,
  sums,
  postings,
  indexes,
  watches,
}
/** The steps of each worker before and after the faults. */
const CALM_STEPS = 12
/** The shortest grace period is a minute. */
const AGE_MS = [48_000, 60_000] as const
/** The time in which all nodes learn of each other's clocks. */
const CLOCKS_AGREE_MS = 3_000
/** The share of runs with fixed members whose tables are in a keyspace that CQL creates. */
const OWN_KEYSPACE_SHARE = 0.7

export class TableRun implements Workload {
  private readonly stage: Stage
  private readonly workloads: readonly TableWorkload[]
  private readonly clients: readonly CqlClient[]
  private readonly ambushes: Ambushes
  private readonly restores: Restores

  constructor(private readonly scene: Scene) {
    const stage = new Stage(scene)
    this.stage = stage
    this.workloads = stage.tables.workloads.map((name) => WORKLOADS[name](stage))
    this.clients = Array.from({ length: scene.workers }, (_, i) => new CqlClient(stage, i))
    this.ambushes = new Ambushes(stage)
    this.restores = new Restores(stage)
  }

  async begin(): Promise<void> {
    const { scene, stage } = this
    const { plan, random } = scene
    const client = this.clients[0]!
    if (stage.tables.stampLeadMs > 0) await this.leadStampTime()
    // The operator's changes are made for the keyspaces that it knows.
    if (scene.world.operator === undefined && random.chance(OWN_KEYSPACE_SHARE)) {
      const factor = replicationFactorOf(plan)
      const replication = `'class': 'SimpleStrategy', 'replication_factor': ${factor}`
      await client.persist(`CREATE KEYSPACE IF NOT EXISTS own WITH replication = {${replication}}`)
      stage.keyspace = 'own'
      client.close()
    }
    for (const [name, fields] of this.workloads.flatMap((it) => Object.entries(it.types ?? {}))) {
      await client.persist(`CREATE TYPE IF NOT EXISTS ${name} ${fields}`)
    }
    for (const [name, definition] of this.workloads.flatMap((it) => Object.entries(it.tables))) {
      await client.persist(`CREATE TABLE IF NOT EXISTS ${name} ${definition}`)
    }
    this.ambushes.watch()
    for (const workload of this.workloads) await workload.begin?.(client)
    const { compareEveryMs } = stage.tables
    if (compareEveryMs !== undefined) this.ambushes.compare(compareEveryMs)
    if (!stage.tables.isAged) return
    await this.stepCalmly()
    await scene.sleep(random.between(...AGE_MS))
  }

  async work(worker: number): Promise<void> {
    const { scene, stage } = this
    if (worker === 0) for (const each of [this.ambushes, ...this.workloads]) each.arm?.()
    stage.isChaotic = true
    const { backupAtMs } = stage.tables
    const backup = worker === 0 && backupAtMs !== undefined && this.restores.backUp(backupAtMs)
    while (!scene.isOver) await this.step(this.clients[worker]!)
    await backup
  }

  async finish(): Promise<void> {
    const { scene, stage, workloads } = this
    const client = this.clients[0]!
    stage.isChaotic = false
    const tables = workloads.flatMap((workload) => Object.keys(workload.tables))
    const leftovers = new Leftovers(stage, client, tables)
    // Proofs need all replicas. And after a jump of years, timestamps stay in the future.
    const isSwept = scene.plan.staysDead === undefined && !stage.has('jump')
    for (const workload of workloads) await workload.look(client)
    if (isSwept) await leftovers.checkHiddenValues()
    await this.stepCalmly()
    for (const workload of workloads) await workload.look(client)
    for (const workload of workloads) await workload.end?.(client)
    client.restored = await this.restores.restore()
    for (const workload of client.restored === undefined ? [] : workloads) {
      await workload.look(client)
      await workload.end?.(client)
    }
    for (const workload of workloads) workload.judge()
    if (isSwept && stage.tables.isEmptied) await leftovers.checkEmptied()
    this.ambushes.close()
    for (const each of this.clients) each.close()
  }

  private async step(client: CqlClient): Promise<void> {
    await this.scene.pick(this.workloads).step(client)
    await this.scene.rest()
  }

  private async stepCalmly(): Promise<void> {
    const work = async (client: CqlClient) => {
      for (let steps = 0; steps < CALM_STEPS; steps += 1) await this.step(client)
    }
    await Promise.all(this.clients.map(work))
  }

  /** All clocks are ahead while a key is written, and are then set right. */
  private async leadStampTime(): Promise<void> {
    const { scene, stage } = this
    const { cluster, lives } = scene.world
    const sdk = await scene.sdk(0)
    for (const node of lives.alive) cluster.skewClock(node, stage.tables.stampLeadMs)
    await scene.sleep(CLOCKS_AGREE_MS)
    await scene.persist(() => sdk.set('ahead', 'x', { consistency: 'ALL' }))
    for (const node of lives.alive) cluster.skewClock(node, -stage.tables.stampLeadMs)
    await scene.sleep(CLOCKS_AGREE_MS)
  }
}
