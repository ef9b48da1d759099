import type { Scene } from './scene'

const PERIOD_MS_MIN = 250
const SPREAD_MS = [1, 5, 50]

/**
 * Waits until all workers make their next call. Calls that come in waves meet each other as often
 * as those of much busier clients would, and cost far less to simulate.
 */
export function nextWave(scene: Scene): Promise<void> {
  const periodMs = PERIOD_MS_MIN + scene.plan.workloads!.pauseMs
  const spreadMs = scene.random.between(0, scene.pick(SPREAD_MS))
  return scene.sleep(periodMs - (scene.nowMs % periodMs) + spreadMs)
}
