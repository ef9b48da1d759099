import { attemptPipeline, inMulti, type Step } from './redis-calls'
import type { Answer, Command } from './redis-client'
import type { Attempt, Scene, Workload } from './scene'
import { nextWave } from './waves'

const CHANNEL = 'messages'
const COUNTER = 'messages:counter'
const STEPS_MAX = 3
/** Time for the last messages to arrive. */
const DELIVERY_MS = 1_000

/** Publishes a name with the number that this run of the script has drawn. */
const DRAW = `local number = redis.call('INCR', KEYS[1])
redis.call('PUBLISH', '${CHANNEL}', ARGV[1] .. ' ' .. number)`
const SUCCEEDING = `${DRAW} return number`
const FAILING = `${DRAW} error('on purpose')`

const WAYS: Record<string, (name: string) => readonly Command[]> = {
  publish: (name) => [['PUBLISH', CHANNEL, name]],
  script: (name) => [['EVAL', SUCCEEDING, 1, COUNTER, name]],
  failing: (name) => [['EVAL', FAILING, 1, COUNTER, name]],
  exec: (name) => inMulti(['INCR', COUNTER], ['PUBLISH', CHANNEL, name]),
  'script-in-exec': (name) => inMulti(['EVAL', SUCCEEDING, 1, COUNTER, name]),
  'failing-in-exec': (name) => inMulti(['INCR', COUNTER], ['EVAL', FAILING, 1, COUNTER, name]),
}

/**
 * Scripts and EXECs on one counter publish messages, and a subscriber listens at each node. It gets
 * a message at most once, and never one of a run that failed or was undone. Without faults it gets
 * all others, those of one connection in their order.
 */
export function messages(scene: Scene): Workload {
  const sent = new Map<string, Attempt<Answer> & { readonly way: string }>()
  const inboxes: string[][] = []

  function judge(inbox: readonly string[]): void {
    const names = new Set<string>()
    const latest = new Map<string, string>()
    for (const message of inbox) {
      const [name, number] = message.split(' ') as [string, string?]
      const { outcome, value, way } = sent.get(name)!
      const isOtherRun = outcome === 'ok' && number !== undefined && number !== String(value)
      if (outcome === 'fail' || way.startsWith('failing') || isOtherRun) {
        scene.wrong('shows-refused', `"${message}" arrived; its ${way} ended ${outcome} ${value}`)
      }
      if (names.has(name)) scene.wrong('counted-once', `${name} arrived twice`)
      names.add(name)
      const worker = name.split(':')[0]!
      const before = latest.get(worker) ?? ''
      if (scene.isCalm && name < before) scene.wrong('pipeline-order', `${name} after ${before}`)
      latest.set(worker, name)
    }
    if (!scene.isCalm) return
    for (const [name, { outcome, way }] of sent) {
      if (outcome !== 'ok' || way.startsWith('failing') || names.has(name)) continue
      scene.wrong('message-lost', `${name} of a ${way} has not arrived`)
    }
  }

  return {
    async begin() {
      for (let node = 0; node < scene.plan.nodes; node += 1) {
        const [redis, inbox] = [scene.redis(node), [] as string[]]
        inboxes.push(inbox)
        redis.onMessage = (message) => void inbox.push(String(message[2]))
        await scene.persist(() => redis.call('SUBSCRIBE', CHANNEL))
      }
    },
    async work(worker) {
      const redis = scene.redis(worker)
      while (!scene.isOver) {
        const calls = Array.from({ length: 1 + scene.random.below(STEPS_MAX) }, () => {
          return { name: `${worker}:${scene.unique()}`, way: scene.pick(Object.keys(WAYS)) }
        })
        const steps = calls.map(({ name, way }): Step => {
          return { what: `${way} ${name}`, commands: WAYS[way]!(name) }
        })
        const attempts = await attemptPipeline(scene, redis, steps)
        for (const [i, { name, way }] of calls.entries()) sent.set(name, { ...attempts[i]!, way })
        await nextWave(scene)
      }
    },
    async finish() {
      await scene.sleep(DELIVERY_MS)
      for (const inbox of inboxes) judge(inbox)
    },
  }
}
