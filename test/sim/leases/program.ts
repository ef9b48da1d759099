import { CassioClient, type ClientOptions, type Lease } from '@cassiopeia/client'
import { KeyedRandom, type SimProcess, sleep } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { emptyKey, type History, lastingKey, ownKey, type Run } from './history'

/** Nodes are slow to write keys that begin like this (`world.ts`). */
export const SLOW_PREFIX = 'slow/'

/** A program that holds a lease, writes under it, and takes it again whenever it is lost. */
export class Program {
  readonly process: SimProcess
  private readonly random: KeyedRandom
  private run: Run | undefined
  private runs = 0
  private pause = { fromMs: 0, toMs: -1_000 }
  /** Whether it should release a lease while a write is in flight. */
  isHasty = false

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly history: History,
    readonly index: number,
    readonly ttlMs: number,
    readonly place: Pick<ClientOptions, 'datacenter' | 'keyspace'> = {},
  ) {
    this.process = cluster.simulation.process(`program-${index}`)
    cluster.clientPorts(this.process.name, place.datacenter)
    this.random = new KeyedRandom(cluster.simulation.seed, 'program', String(index))
    void this.live()
  }

  kill(): void {
    this.end('killed', this.nowMs)
    this.process.kill()
  }

  restart(): void {
    this.process.restart()
    void this.live()
  }

  stop(): void {
    this.pause = { fromMs: this.nowMs, toMs: Number.POSITIVE_INFINITY }
    this.process.pause()
  }

  resume(): void {
    this.pause.toMs = this.nowMs
    this.process.resume()
  }

  private get nowMs(): number {
    return this.cluster.simulation.nowMs
  }

  private end(cause: Run['cause'], overMs: number, reason?: string): void {
    if (this.run?.cause === 'held') Object.assign(this.run, { cause, overMs, reason })
  }

  /** It ends with the process, whose timers then never fire. */
  private async live(): Promise<void> {
    const { ports } = this.process
    const { contactPoints } = this.cluster
    const client = new CassioClient({ contactPoints, ports, ...this.place })
    const onLost = ({ message }: Error) => {
      // A paused program cannot notice anything.
      const wasPaused = this.nowMs - this.pause.toMs < 50
      this.end('lost', wasPaused ? this.pause.fromMs : this.nowMs, message)
    }
    for (;;) {
      try {
        await client.connect()
        const lease = await client.lease(`p${this.index}`, { ttlMs: this.ttlMs, onLost })
        await this.hold(client, lease, (ms) => sleep(ports.timers, ms))
      } catch {
        await sleep(ports.timers, 200)
      }
    }
  }

  private async hold(client: CassioClient, lease: Lease, rest: (ms: number) => Promise<void>) {
    const { index: program, ttlMs, random, history } = this
    this.runs += 1
    const id = `${program}.${this.runs}`
    const never = Number.POSITIVE_INFINITY
    const { fence, signal } = lease
    const run: Run = {
      id,
      program,
      ttlMs,
      fence,
      takenMs: this.nowMs,
      writtenMs: never,
      overMs: never,
      cause: 'held',
    }
    if (signal.aborted) return
    this.run = run
    history.runs.push(run)
    const lost = new Promise((resolve) => signal.addEventListener('abort', resolve))
    const register = async () => {
      await lease.del(emptyKey(run))
      await lease.setMany([lastingKey(program), ownKey(run)].map((key) => [key, id]))
      run.writtenMs = this.nowMs
    }
    const giveAway = async (key: string) => {
      await lease.set(key, id)
      await client.set(key, 'other', random.chance(0.5) ? { fence: fence + 1_000n } : {})
      history.takenOver.push(key)
    }
    for (let step = 0; !signal.aborted; step += 1) {
      const key = `${random.chance(0.5) ? 'shared' : id}/${random.below(3)}`
      let work: Promise<unknown>
      if (run.writtenMs === never) work = register()
      else if (this.isHasty) work = this.releaseHastily(rest)
      else if (step < 3) work = giveAway(`given/${id}/${step}`)
      else work = random.chance(0.6) ? lease.set(key, id) : lease.del(key)
      await Promise.race([work.catch(() => {}), lost])
      await Promise.race([rest(run.writtenMs === never ? 100 : random.below(1_500)), lost])
    }
  }

  /** Takes a second lease. Its write is still in flight after the first sweep, and replaces a value. */
  private async releaseHastily(rest: (ms: number) => Promise<void>): Promise<void> {
    const { contactPoints } = this.cluster
    const id = `${this.run!.id}-hasty-${this.history.runs.length}`
    this.isHasty = false
    // With the usual time limits, the node would drop the slow write.
    const { ports } = this.process
    const limits = { timeoutMs: 20_000, attemptTimeoutMs: 20_000 }
    const client = new CassioClient({ contactPoints, ports, ...limits, ...this.place })
    await client.connect()
    await client.set(SLOW_PREFIX + id, 'other')
    const lease = await client.lease(`hasty/${id}`, { ttlMs: this.ttlMs })
    const { nowMs } = this
    const times = { takenMs: nowMs, writtenMs: Number.POSITIVE_INFINITY, overMs: nowMs + 200 }
    this.history.runs.push({ ...this.run!, ...times, id, fence: lease.fence, cause: 'released' })
    lease.set(SLOW_PREFIX + id, id).catch(() => {})
    await rest(200)
    await lease.release()
  }
}
