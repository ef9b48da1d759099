import { AsyncLocalStorage } from 'node:async_hooks'
import { CassioClient, type CassioError, type Held, type WaitOptions } from '@cassiopeia/client'
import { type KeyedRandom, type Ports, sleep, type Timers } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { type Call, type ClientLife, type History, type Hold, type Kind, NEVER } from './history'
import type { Plan } from './plan'

export interface Scene {
  readonly cluster: SimulatedCluster
  readonly plan: Plan
  readonly history: History
  /** The async context of each call. */
  readonly context: AsyncLocalStorage<Call>
  /** Whether programs should begin nothing new. */
  isOver: boolean
}

/** A holder looks at its signal at least this often. */
const LOOK_EVERY_MS = 100
/** The SDK's timers are counted this long after `disconnect`. */
const EXIT_MS = 10

export function newScene(cluster: SimulatedCluster, plan: Plan): Scene {
  const history = { clients: [], calls: [], holds: [], faults: [] }
  return {
    cluster,
    plan,
    history: { ...history, strayCallbacks: [], leftovers: [] },
    context: new AsyncLocalStorage(),
    isOver: false,
  }
}

/** One client of a program. It makes calls, and records what it sees of them. */
export class Actor {
  readonly client: CassioClient
  readonly life: ClientLife
  private disconnecting: Promise<void> | undefined

  constructor(
    readonly scene: Scene,
    program: number,
    private readonly ports: Ports,
    readonly random: KeyedRandom,
  ) {
    const times = { disconnectingMs: NEVER, disconnectedMs: NEVER, killedMs: NEVER }
    this.life = { program, ...times, timers: 0, timersLeft: 0 }
    scene.history.clients.push(this.life)
    const { contactPoints } = scene.cluster
    const timers = countTimers(ports.timers, this.life)
    this.client = new CassioClient({ contactPoints, ports: { ...ports, timers } })
  }

  get nowMs(): number {
    return this.scene.cluster.simulation.nowMs
  }

  get isLeaving(): boolean {
    return this.life.disconnectingMs !== NEVER
  }

  /** Sleeps for a random time, by the timers of the process. */
  rest(msMax: number): Promise<void> {
    return sleep(this.ports.timers, this.random.below(msMax))
  }

  /** Begins a call in an async context of its own. `ended` never rejects. */
  begin(kind: Kind, key: string, run: (call: Call) => Promise<unknown>) {
    const { history, context } = this.scene
    const id = `${kind} ${history.calls.length} of program ${this.life.program}`
    const times = { beganMs: this.nowMs, endedMs: NEVER, abortedMs: NEVER }
    const call: Call = { id, kind, key, client: this.life, ...times }
    history.calls.push(call)
    const end = (fields: Partial<Call>) => Object.assign(call, fields, { endedMs: this.nowMs })
    const ended: Promise<Call> = context
      .run(call, async () => run(call))
      .then(
        (result) => end({ outcome: 'ok', result }),
        ({ code, message }: CassioError) => end({ outcome: code ?? message, message }),
      )
    return { call, ended }
  }

  call(kind: Kind, key: string, run: (call: Call) => Promise<unknown>): Promise<Call> {
    return this.begin(kind, key, run).ended
  }

  /** Makes a call that waits for others, with a random limit. */
  wait(kind: Kind, key: string, run: (limit: WaitOptions, call: Call) => Promise<unknown>) {
    const { random, ports } = this
    const { patience: all, ttlMs } = this.scene.plan
    const patience = all[random.below(all.length)]
    const ms = random.below(random.chance(0.3) ? 10 : ttlMs / 2)
    return this.call(kind, key, (call) => {
      if (patience === 'endless') return run({}, call)
      // Watches and mirrors have no `waitMs`.
      if (patience !== 'signal' && kind !== 'watch') {
        call.waitMs = patience === 'try' ? 0 : ms
        return run({ waitMs: call.waitMs }, call)
      }
      const controller = new AbortController()
      const timer = ports.timers.after(ms, () => {
        call.abortedMs = this.nowMs
        controller.abort()
      })
      return run({ signal: controller.signal }, call).finally(() => timer.cancel())
    })
  }

  /** A callback of `call` calls this first. */
  checkContext(call: Call, callback: string): void {
    const found = this.scene.context.getStore()
    if (found === call) return
    const where = found?.id ?? 'no call'
    this.scene.history.strayCallbacks.push(`${callback} of ${call.id} ran in that of ${where}`)
  }

  /** Returns a callback that checks its context, and may throw. */
  callback(call: Call, name: string): () => void {
    return () => {
      this.checkContext(call, name)
      if (this.random.chance(0.3)) throw new Error(`${name} has thrown`)
    }
  }

  /** Holds for a random time, or until the signal fires or the client disconnects. */
  async hold(call: Call, { fence, signal }: Held): Promise<Hold> {
    const { random, nowMs: grantedMs } = this
    const { history, plan } = this.scene
    const hold: Hold = { call, fence, grantedMs, lostMs: NEVER, releasedMs: NEVER, writes: [] }
    history.holds.push(hold)
    const untilMs = grantedMs + random.below(random.chance(0.1) ? 1.5 * plan.ttlMs : 600)
    while (!this.isLeaving && !signal.aborted) {
      hold.trustedMs = this.nowMs
      if (this.nowMs >= untilMs) return hold
      await this.rest(LOOK_EVERY_MS)
    }
    if (!this.isLeaving) hold.lostMs = this.nowMs
    return hold
  }

  /** Draws whether the program disconnects at this point. */
  wantsToLeave(): boolean {
    return this.random.chance(this.scene.plan.disconnectChance)
  }

  /** Lets go of a hold by `release`, or by `disconnect` if it is the client's last one. */
  async letGo(hold: Hold, held: Held, isLast: boolean): Promise<void> {
    if (isLast || this.isLeaving) await this.disconnect()
    else await this.call('release', hold.call.key, () => held.release())
    hold.releasedMs = this.nowMs
  }

  disconnect(): Promise<void> {
    const { life } = this
    life.disconnectingMs = Math.min(life.disconnectingMs, this.nowMs)
    this.disconnecting ??= this.call('disconnect', '', () => this.client.disconnect()).then(
      async () => {
        life.disconnectedMs = this.nowMs
        await sleep(this.ports.timers, EXIT_MS)
        life.timersLeft = life.timers
      },
    )
    return this.disconnecting
  }
}

function countTimers(timers: Timers, life: ClientLife): Timers {
  return {
    soon: (run) => timers.soon(run),
    after(delayMs, run) {
      let isSet = true
      const unset = () => {
        if (isSet) life.timers -= 1
        isSet = false
      }
      life.timers += 1
      const timer = timers.after(delayMs, () => {
        unset()
        run()
      })
      return {
        cancel() {
          unset()
          timer.cancel()
        },
      }
    },
  }
}
