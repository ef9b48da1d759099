import type { Held, HoldOptions, Lease } from '@cassiopeia/client'
import type { Actor } from './actor'
import type { Call, Kind } from './history'

/** The message of the error that some work of `once` throws. */
export const WORK_FAILED = 'the work has failed'
/** Programs ask `once` for a new key this often. */
const ONCE_EVERY_MS = 4_000
/** More than the 128 writes that `setMany` has in flight. */
const MANY_KEYS = 140

type Write = (actor: Actor, key: string, call: Call) => Promise<unknown>

const WRITES: readonly Write[] = [
  ({ client }, key, { id }) => client.set(key, id),
  ({ client }, key) => client.touch(key, { ttlMs: 3_600_000 }),
  ({ client }, key) => client.increment(`${key}/count`),
  (actor, key, call) =>
    actor.client.update(key, async () => {
      actor.checkContext(call, 'the function')
      await actor.rest(10)
      return call.id
    }),
  (actor, key, call) =>
    actor.client.transaction(async (transaction) => {
      actor.checkContext(call, 'the function')
      await transaction.get(key)
      await actor.rest(10)
      transaction.set(key, call.id)
    }),
]

const setMany: Write = ({ client }, key, { id }) =>
  client.setMany(Array.from({ length: MANY_KEYS }, (_, i) => [`${key}/${i}`, id] as const))

/** Begins some writes of a key at once, and more of them just before a disconnect. */
function beginWrites(actor: Actor, key: string, isLast: boolean) {
  const { random } = actor
  const count = 1 + random.below(isLast ? 20 : 5)
  const writes = Array.from({ length: count }, () => WRITES[random.below(WRITES.length)]!)
  if (random.chance(isLast ? 0.25 : 0.02)) writes.push(setMany)
  return writes.map((write) => actor.begin('write', key, (call) => write(actor, key, call)))
}

/** Waits for a place in a line, holds it, and lets go. Exclusive holders leave writes in flight. */
async function takeTurn(
  actor: Actor,
  kind: Kind,
  key: string,
  take: (options: HoldOptions, call: Call) => Promise<Held>,
): Promise<void> {
  const { ttlMs } = actor.scene.plan
  const call = await actor.wait(kind, key, (limit, own) =>
    take({ ...limit, ttlMs, onLost: actor.callback(own, 'onLost') }, own),
  )
  if (call.outcome !== 'ok') return
  const held = call.result as Held
  const hold = await actor.hold(call, held)
  const isLast = actor.wantsToLeave()
  const mayWrite = kind === 'lock' && !actor.isLeaving && hold.trustedMs === actor.nowMs
  const isWriting = mayWrite && (isLast || actor.random.chance(0.4))
  const writes = isWriting ? beginWrites(actor, `data/${key}`, isLast) : []
  hold.writes.push(...writes.map((write) => write.call))
  await actor.letGo(hold, held, isLast)
  await Promise.all(writes.map(({ ended }) => ended))
}

/** Each function makes one round of calls. `slot` tells the activities of a program apart. */
export const ACTIVITIES = {
  lock: (actor) =>
    takeTurn(actor, 'lock', 'lock', (options) => actor.client.coordination.lock('lock', options)),

  'readers and writers': (actor) => {
    const kind = actor.random.chance(0.6) ? 'readLock' : 'lock'
    return takeTurn(actor, kind, 'shared', (options) =>
      actor.client.coordination[kind]('shared', options),
    )
  },

  semaphore: (actor) =>
    takeTurn(actor, 'semaphore', 'seats', (options) =>
      actor.client.coordination.semaphore('seats', actor.scene.plan.seats, options),
    ),

  lead: (actor) => {
    const { coordination } = actor.client
    if (actor.random.chance(0.4)) {
      return actor.call('leader', 'chief', () => coordination.leader('chief'))
    }
    return takeTurn(actor, 'lead', 'chief', (options, { id }) =>
      coordination.lead('chief', id, options),
    )
  },

  once: (actor) => {
    const key = `data/once/${Math.floor(actor.nowMs / ONCE_EVERY_MS)}`
    const leaseMs = actor.scene.plan.ttlMs
    return actor.wait('once', key, (limit, call) => {
      const work = async (held: Held) => {
        actor.checkContext(call, 'the work')
        const hold = await actor.hold(call, held)
        hold.releasedMs = actor.nowMs
        if (actor.random.chance(0.2)) throw new Error(WORK_FAILED)
        return call.id
      }
      return actor.client.coordination.once(key, work, { ...limit, leaseMs })
    })
  },

  barrier: (actor) => {
    const { seats, ttlMs } = actor.scene.plan
    return actor.wait('barrier', 'barrier', (limit) =>
      actor.client.coordination.barrier('barrier', seats, { ...limit, ttlMs }),
    )
  },

  gate: (actor) =>
    actor.wait('gate', 'gate', (limit) => actor.client.coordination.gate('gate').pass(limit)),

  event: (actor) =>
    actor.wait('event', 'event', (limit) => actor.client.coordination.event('event').next(limit)),

  watch: (actor) =>
    actor.wait('watch', 'watch', async ({ signal }) => {
      // Without a time limit of its own, a watch fails after an outage of 30 s.
      const watch = actor.client.watch({ key: 'data/watch', signal, timeoutMs: 600_000 })
      for await (const { type } of watch) return type
      return undefined
    }),

  mirror: (actor) =>
    actor.call('mirror', 'mirror', async (call) => {
      const onProblem = actor.callback(call, 'onProblem')
      const mirror = actor.client.mirror('data/mirror', { onProblem })
      let isReady = false
      for await (const { type } of mirror.changes()) {
        if (isReady) break
        isReady = type === 'ready'
      }
      await mirror.close()
    }),

  lease: async (actor, slot) => {
    const { client, random, life, scene } = actor
    const name = `leased/${life.program}/${slot}`
    const options = { ttlMs: scene.plan.ttlMs, retake: random.chance(0.5) }
    const call = await actor.call('lease', name, (own) =>
      client.lease(name, { ...options, onLost: actor.callback(own, 'onLost') }),
    )
    if (call.outcome !== 'ok') return
    const lease = call.result as Lease
    const writing = actor.isLeaving || actor.call('write', name, () => lease.set(name, call.id))
    const hold = await actor.hold(call, lease)
    const isLast = actor.wantsToLeave()
    // `release` may refuse a lease's writes in flight, whereas `disconnect` finishes them.
    if (!isLast) await writing
    await actor.letGo(hold, lease, isLast)
    await writing
  },

  /** Begins writes, and may disconnect before they have ended. */
  writes: async (actor) => {
    const isLast = actor.wantsToLeave()
    const writes = beginWrites(actor, `data/${actor.life.program}`, isLast)
    if (isLast) await actor.disconnect()
    await Promise.all(writes.map(({ ended }) => ended))
  },
} satisfies Record<string, (actor: Actor, slot: number) => Promise<unknown>>

export type ActivityName = keyof typeof ACTIVITIES
