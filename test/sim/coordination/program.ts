import { KeyedRandom, type SimProcess } from '@cassiopeia/env'
import type { Victim } from '../leases/faults'
import { ACTIVITIES } from './activities'
import { Actor, type Scene } from './actor'
import { NEVER } from './history'

/** A process that runs the plan's activities. After a disconnect it makes a new client. */
export class Program implements Victim {
  readonly process: SimProcess
  /** Resolves when the scene is over, and the program has finished its calls and disconnected. */
  ended: Promise<void>
  private readonly random: KeyedRandom
  private actor!: Actor

  constructor(
    private readonly scene: Scene,
    readonly index: number,
  ) {
    const { simulation } = scene.cluster
    this.process = simulation.process(`program-${index}`)
    this.random = new KeyedRandom(simulation.seed, 'program', String(index))
    this.ended = this.live()
  }

  get isHolder(): boolean {
    const { life } = this.actor
    return this.scene.history.holds.some(
      ({ call, releasedMs }) => call.client === life && releasedMs === NEVER,
    )
  }

  kill(): void {
    this.actor.life.killedMs = this.actor.nowMs
    this.process.kill()
  }

  restart(): void {
    this.process.restart()
    this.ended = this.live()
  }

  stop(): void {
    this.process.pause()
  }

  resume(): void {
    this.process.resume()
  }

  private async live(): Promise<void> {
    const { scene, random } = this
    const { activities, restMsMax, disconnectChance } = scene.plan
    while (!scene.isOver) {
      const actor = new Actor(scene, this.index, this.process.ports, random)
      this.actor = actor
      const repeat = async (round: () => Promise<unknown>) => {
        for (;;) {
          await actor.rest(restMsMax)
          if (scene.isOver || actor.isLeaving) return
          await round()
        }
      }
      // `disconnect` refuses the calls that still wait for `connect`, so the activities wait here.
      const connect = async (): Promise<void> => {
        const { outcome } = await actor.call('connect', '', () => actor.client.connect())
        if (outcome !== 'ok' && !actor.isLeaving) await actor.rest(500).then(connect)
      }
      const connected = connect()
      await Promise.all([
        ...activities.map((name, slot) =>
          connected.then(() => repeat(() => ACTIVITIES[name](actor, slot))),
        ),
        repeat(async () => random.chance(disconnectChance / 4) && actor.disconnect()),
      ])
      await actor.disconnect()
    }
  }
}
