import type { History } from '../history'
import type { Plan } from '../plan'
import { PROGRAM_WORKLOAD } from '../programs/draw-programs'
import { programRun } from '../programs/program-run'
import { REDIS_ORDER_WORKLOAD } from '../redis-order/draw-plan'
import { redisOrder } from '../redis-order/workload'
import { CQL_WORKLOAD } from '../tables/draw-tables'
import { TableRun } from '../tables/table-run'
import type { World } from '../world'
import { Scene, type Workload } from './scene'
import { WORKLOADS } from './workloads'

/** The workloads of one run; most runs have none. Their promises need virtual time. */
export class RunningWorkloads {
  private readonly all: readonly { readonly scene: Scene; readonly workload: Workload }[]

  constructor(plan: Plan, world: World, history: History) {
    this.all = (plan.workloads?.names ?? []).map((name) => {
      const scene = new Scene(name, plan, world, history)
      if (name === PROGRAM_WORKLOAD) return { scene, workload: programRun(scene) }
      if (name === REDIS_ORDER_WORKLOAD) return { scene, workload: redisOrder(scene) }
      const workload = name === CQL_WORKLOAD ? new TableRun(scene) : WORKLOADS[name]!(scene)
      return { scene, workload }
    })
  }

  async begin(): Promise<void> {
    for (const { workload } of this.all) await workload.begin?.()
  }

  async work(endMs: number): Promise<void> {
    const workers = this.all.flatMap(({ scene, workload }) => {
      scene.endAt(endMs)
      return Array.from({ length: scene.workers }, (_, worker) => workload.work(worker))
    })
    await Promise.all(workers)
  }

  async finish(): Promise<void> {
    await Promise.all(
      this.all.map(({ scene, workload }) => workload.finish().then(() => scene.close())),
    )
  }
}
