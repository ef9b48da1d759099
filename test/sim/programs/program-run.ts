import { type Circumstances, judgeKey } from '../../linearizable/program-judge'
import { formatProgramCall, type ProgramCall } from '../../linearizable/program-model'
import { type FaultKind, STOPPING_TYPES } from '../faults'
import type { WorkloadCall } from '../history'
import type { Plan } from '../plan'
import { LEFT_OUT } from '../protocols/draw-protocols'
import type { Scene, Workload } from '../protocols/scene'
import { isHarmless, PROGRAM_WORKLOAD } from './draw-programs'
import { Programs } from './programs'

/** A fault stays in effect for this long after its end, while nodes start and links reconnect. */
const AFTERMATH_MS = 1_000
const JUMP_KINDS: readonly FaultKind[] = ['jump', 'strobe', 'unset']
/** The worker that uses Redis, in runs that have enough workers and no faults that Redis lacks. */
const REDIS_WORKER = 3

/** Runs `Programs` in the simulator, and judges each key. */
export function programRun(scene: Scene): Workload {
  const { plan, history } = scene
  const programs = new Programs(scene, plan.workloads!.style!)
  const clocksJump = plan.kinds.some((kind) => JUMP_KINDS.includes(kind))
  const hasSkew = plan.kinds.includes('skew')
  const hasRedis = !plan.kinds.some((kind) => LEFT_OUT.includes(kind))
  let faults: Circumstances['faults'] = []
  return {
    work(worker) {
      if (worker === 0) faults = faultTimes(plan, scene.nowMs)
      if (worker === REDIS_WORKER && hasRedis) return programs.runRedis(scene.redis(worker))
      // The plan's timeouts may be too short for a healthy run.
      const hasDefaults = faults.length === 0 || (worker % 2 === 0 && !clocksJump)
      return programs.runSdk(() => scene.sdk(worker, hasDefaults ? {} : plan.client))
    },
    async finish() {
      const isServed = await programs.readAll(await scene.sdk(0))
      if (!isServed && !clocksJump) scene.wrong('liveness', 'a read failed after the heal')
      for (const [key, calls] of programs.histories()) {
        history.calls.push(...calls.map(forTrace))
        const { violations } = judgeKey(calls, { faults, clocksJump, hasSkew })
        for (const { rule, message } of violations) scene.world.incident(rule, `${key}: ${message}`)
      }
      history.programKeys = programs.histories().size
    },
  }
}

function faultTimes(plan: Plan, startMs: number): Circumstances['faults'] {
  // Buggify injects errors and delays at any time.
  if (plan.buggify) return [{ begin: startMs, end: Number.POSITIVE_INFINITY }]
  return plan.faults
    .filter((fault) => !isHarmless(fault))
    .map(({ atMs, forMs, action: { type } }) => {
      const lastsUntilHeal = type === 'members' || type === 'rot' || STOPPING_TYPES.includes(type)
      const begin = startMs + atMs
      return {
        begin,
        end: lastsUntilHeal ? Number.POSITIVE_INFINITY : begin + forMs + AFTERMATH_MS,
      }
    })
}

function forTrace(call: ProgramCall): WorkloadCall {
  const outcomes = { ok: 'ok', refused: 'ok', failed: 'fail', unknown: 'unknown' } as const
  return {
    workload: PROGRAM_WORKLOAD,
    invokeMs: call.begin,
    completeMs: call.end,
    what: call.key,
    outcome: outcomes[call.outcome],
    detail: formatProgramCall(call),
  }
}
