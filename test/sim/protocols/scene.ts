import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { KeyedRandom, type Ports } from '@cassiopeia/env'
import { RUN_KEYSPACE } from '../datacenters/layout'
import { clientName, type FaultKind } from '../faults'
import { type HttpAnswer, type HttpCall, httpCall } from '../files/http-call'
import type { History } from '../history'
import type { Plan } from '../plan'
import type { World } from '../world'
import { CallError, RedisClient } from './redis-client'

/** 'fail': the answer means "not applied". 'unknown': applied, or not, or later. */
export type Outcome = 'ok' | 'fail' | 'unknown'

export interface Attempt<T> {
  readonly outcome: Outcome
  /** Only if the outcome is 'ok'. */
  readonly value?: T
  readonly error?: string
}

/** Clients that make calls during the faults, and judge the answers themselves. */
export interface Workload {
  /** Runs before the faults begin. */
  begin?(): Promise<void>
  /** One of several concurrent workers. Returns soon after `scene.isOver`. */
  work(worker: number): Promise<void>
  /** Runs after all faults have ended: reads what is left, judges it, and closes what is open. */
  finish(): Promise<void>
}

/** Redis and HTTP rely on TCP to deliver bytes intact and in order, which these faults do not. */
export const BYTE_FAULTS: readonly FaultKind[] = ['lose', 'duplicate', 'reorder', 'corrupt']

/** SQL tables exist only in the default keyspace, and one workload creates its own keyspaces. */
export const IN_DEFAULT_KEYSPACE: readonly string[] = ['tables', 'keyspaces']

const FAILURE_PAUSE_MS = 50
const PERSIST_TRIES = 60
const PERSIST_PAUSE_MS = 500

/** What a workload uses: clients of each protocol, random numbers, time, and the history. */
export class Scene {
  readonly random: KeyedRandom
  private endMs = Number.POSITIVE_INFINITY
  private sequence = 0
  private readonly sdks: CassioClient[] = []
  private readonly redises: RedisClient[] = []

  constructor(
    readonly name: string,
    readonly plan: Plan,
    readonly world: World,
    readonly history: History,
  ) {
    this.random = new KeyedRandom(plan.seed, 'workload', name)
  }

  get nowMs(): number {
    return this.world.nowMs
  }

  get isOver(): boolean {
    return this.nowMs >= this.endMs
  }

  /** Whether the run has no faults. */
  get isCalm(): boolean {
    return this.plan.mood === 'calm'
  }

  /** The keyspace that the workload's clients use, unless it is the default one. */
  get keyspace(): string | undefined {
    if (IN_DEFAULT_KEYSPACE.includes(this.name)) return undefined
    return this.plan.sites?.keyspace && RUN_KEYSPACE
  }

  get workers(): number {
    return this.plan.workloads!.workers
  }

  endAt(endMs: number): void {
    this.endMs = endMs
  }

  /** A new SDK client. `node` is its first contact point, modulo the number of nodes. */
  async sdk(node: number, options: Partial<ClientOptions> = {}): Promise<CassioClient> {
    const all = this.world.contactPoints
    const contactPoints = all.map((_, index) => all[(node + index) % all.length]!)
    const place = { datacenter: this.datacenterOf(node), keyspace: this.keyspace }
    const client = new CassioClient({
      contactPoints,
      ports: this.portsOf(node),
      ...place,
      ...options,
    })
    this.sdks.push(client)
    await this.persist(() => client.connect())
    return client
  }

  /** A new Redis client, which connects to this node first. */
  redis(node: number, keyspace = this.keyspace): RedisClient {
    const client = new RedisClient(
      this.portsOf(node),
      () => this.addressesFor(node),
      node,
      keyspace,
    )
    this.redises.push(client)
    return client
  }

  /** @throws CallError if there is no answer, or its status is 500 or more. */
  async http(node: number, call: HttpCall): Promise<HttpAnswer> {
    const all = this.addressesFor(node)
    const query = `${call.path.includes('?') ? '&' : '?'}keyspace=${this.keyspace}`
    const sent = this.keyspace === undefined ? call : { ...call, path: call.path + query }
    const answer = await httpCall(this.portsOf(node), all[node % all.length]!, sent)
    if (answer === undefined) throw new CallError('no answer by HTTP', 'unknown')
    if (answer.status < 500) return answer
    const text = answer.body.toString()
    throw new CallError(
      `${answer.status} ${text}`,
      /"applied": ?"none"/.test(text) ? 'none' : 'unknown',
    )
  }

  /** Makes a call and records it for the trace. Errors without `applied` are bugs, and pass. */
  async attempt<T>(what: string, call: () => Promise<T>): Promise<Attempt<T>> {
    const invokeMs = this.nowMs
    const record = (outcome: Outcome, detail: string) => {
      const completeMs = this.nowMs
      this.history.calls.push({ workload: this.name, invokeMs, completeMs, what, outcome, detail })
    }
    try {
      const value = await call()
      record('ok', typeof value === 'string' || typeof value === 'number' ? shorten(value) : '')
      return { outcome: 'ok', value }
    } catch (caught) {
      const { applied, message } = caught as CallError
      if (applied === undefined) throw caught
      const outcome = applied === 'none' ? 'fail' : 'unknown'
      record(outcome, message)
      await this.sleep(FAILURE_PAUSE_MS)
      return { outcome, error: message }
    }
  }

  /** Repeats a call until it succeeds, for half a minute. It must be harmless to repeat. */
  async persist<T>(call: () => Promise<T>): Promise<T> {
    for (let tries = 1; ; tries += 1) {
      try {
        return await call()
      } catch (error) {
        if (tries === PERSIST_TRIES || (error as CallError).applied === undefined) throw error
        await this.sleep(PERSIST_PAUSE_MS)
      }
    }
  }

  /** Reports a broken rule. */
  wrong(rule: string, message: string): void {
    this.world.incident(rule, `${this.name} at ${this.nowMs.toFixed(1)} ms: ${message}`)
  }

  /** Reports an error of `work` as a violation, so that it does not end the process. */
  inBackground(work: Promise<void>): void {
    work.catch((error: Error) => this.wrong('stuck', error.message))
  }

  /** A text of seven digits that no other call of this workload gets. */
  unique(): string {
    this.sequence += 1
    return String(this.sequence).padStart(7, '0')
  }

  pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!
  }

  sleep(ms: number): Promise<void> {
    return this.world.simulation.sleep(ms)
  }

  /** The pause of a worker between two calls. */
  rest(): Promise<void> {
    return this.sleep(this.random.between(0, 2 * this.plan.workloads!.pauseMs))
  }

  async close(): Promise<void> {
    for (const client of this.redises) client.close()
    await Promise.all(this.sdks.map((client) => client.disconnect()))
  }

  /** The workers share the machines of the plan's clients, so the faults of links affect them. */
  portsOf(index: number): Ports {
    return this.world.clientPorts(clientName(index % this.plan.operations.length))
  }

  /** The datacenter of a worker's machine, in a run that has several. */
  datacenterOf(index: number): string | undefined {
    return this.plan.sites?.clients[index % this.plan.operations.length]
  }

  /** Whether a datacenter was lost or drained, so that its clients' local writes may be missed. */
  isGone(datacenter: string): boolean {
    return this.history.loss?.datacenter === datacenter || !this.world.hasNodesIn(datacenter)
  }

  /** The nodes for a worker's clients but the SDK: those of its datacenter, if any are left. */
  addressesFor(index: number): readonly string[] {
    const { cluster, lives } = this.world
    const datacenter = this.datacenterOf(index)
    if (datacenter === undefined) return cluster.contactPoints
    const near = cluster.nodesIn(datacenter).filter((node) => lives.alive.includes(node))
    return (near.length > 0 ? near : lives.alive).map((node) => cluster.contactPoints[node]!)
  }
}

function shorten(value: string | number): string {
  return String(value).slice(0, 60)
}
