import { isLine, type LockLine } from '@cassiopeia/protocol'
import type { ActivityName } from './activities'
import { Actor, type Scene } from './actor'
import type { Call } from './history'

/** The host's number among the programs. No fault is aimed at it. */
const HOST = 99
const ANNOUNCE_EVERY_MS_MAX = 4_000

/** Each function ends the waits of the activity that has its name. */
const ANNOUNCEMENTS: Partial<Record<ActivityName, (host: Actor, call: Call) => Promise<unknown>>> =
  {
    event: ({ client }) => client.coordination.event('event').signal(),
    watch: ({ client }, { id }) => client.set('data/watch', id),
    mirror: ({ client }, { id }) => client.set('data/mirror', id),
    gate: ({ client }) => client.coordination.gate('gate').open(),
  }

/** The program that the others wait for: it opens the gate, signals the event, and so on. */
export class Host {
  private readonly actor: Actor
  private readonly loops: Promise<void>[]
  private isOver = false

  constructor(private readonly scene: Scene) {
    const { cluster, plan } = scene
    const random = cluster.simulation.random('host')
    this.actor = new Actor(scene, HOST, cluster.clientPorts('host'), random)
    const connecting = this.actor.client.connect()
    this.loops = [...new Set(plan.activities)].map(async (name) => {
      await connecting
      while (!this.isOver) {
        await this.actor.rest(ANNOUNCE_EVERY_MS_MAX)
        await this.serve(name)
      }
    })
  }

  /** Ends the host's work, and notes what the programs have left behind. */
  async finish(): Promise<void> {
    this.isOver = true
    await Promise.all(this.loops)
    for await (const { key, value } of this.actor.client.scan({ from: 'a' })) {
      const line = Object(value) as LockLine
      const isLeft = isLine(line) ? line.entries.length > 0 : key.startsWith('leased/')
      if (isLeft) this.scene.history.leftovers.push(`${key}: ${JSON.stringify(value)}`)
    }
    await this.actor.disconnect()
  }

  private async serve(name: ActivityName): Promise<void> {
    const { actor, scene } = this
    if (name === 'barrier' && scene.isOver) return this.fillBarrier()
    const announce = ANNOUNCEMENTS[name]
    if (announce === undefined) return
    const call = await actor.call('announce', name, (own) => announce(actor, own))
    if (name !== 'gate') return
    await actor.rest(actor.random.chance(0.5) ? 10 : 500)
    const close = () => actor.client.coordination.gate('gate').close()
    while ((await actor.call('write', 'gate', close)).outcome !== 'ok') await actor.rest(500)
    call.closedMs = actor.nowMs
  }

  /** The last programs at the barrier may be too few. */
  private async fillBarrier(): Promise<void> {
    const { actor } = this
    const { seats, ttlMs } = this.scene.plan
    const arrive = () =>
      actor.call('barrier', 'barrier', (call) => {
        call.waitMs = 1_000
        return actor.client.coordination.barrier('barrier', seats, { ttlMs, waitMs: call.waitMs })
      })
    await Promise.all(Array.from({ length: seats - 1 }, arrive))
  }
}
