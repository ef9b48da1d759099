import { startCluster } from '@cassiopeia/server'
import { inflict } from '../leases/faults'
import { newScene, type Scene } from './actor'
import { DEAD_MARGIN_MS, RECOVERY_MS } from './excuses'
import { FAULTS } from './faults'
import type { History } from './history'
import { Host } from './host'
import type { Plan } from './plan'
import { Program } from './program'

/** Programs work for this long before the faults, and again when all dead entries must be gone. */
const CALM_MS = 6_000
/** The time that programs get to finish their last calls. */
const ENDING_MS_MAX = 120_000

/** Programs coordinate while faults happen, go on in peace, finish their calls and disconnect. */
export async function runCoordination(plan: Plan): Promise<History> {
  const { seed, nodes } = plan
  // With small log files a full disk soon refuses writes.
  const node = { segmentBytes: 16_384 }
  const cluster = await startCluster({ nodes, node, simulated: true, seed: `coordination ${seed}` })
  const scene = newScene(cluster, plan)
  try {
    await cluster.run(() => play(scene))
  } finally {
    scene.context.disable()
    await cluster.close()
  }
  return scene.history
}

async function play(scene: Scene): Promise<void> {
  const { cluster, plan, history } = scene
  const { simulation } = cluster
  // A node whose disk stalls is not healthy, and the rules expect prompt answers without faults.
  for (const { disk } of simulation.processes) disk.faults.stallProbability = 0
  const host = new Host(scene)
  const programs = Array.from({ length: plan.programs }, (_, index) => new Program(scene, index))
  const stage = { cluster, programs, random: simulation.random('faults'), home: [] }
  await simulation.sleep(CALM_MS)
  for (const [what, lastsMs, calmMs] of plan.faults) {
    history.faults.push(await inflict(stage, what, FAULTS[what], lastsMs))
    await simulation.sleep(calmMs)
  }
  if (plan.faults.length > 0) await simulation.sleep(RECOVERY_MS + plan.ttlMs + DEAD_MARGIN_MS)
  await simulation.sleep(CALM_MS)
  scene.isOver = true
  const ended = Promise.all(programs.map((program) => program.ended))
  await Promise.race([ended, simulation.sleep(ENDING_MS_MAX)])
  await host.finish()
}
