import { CassioClient, CassioError, type ClientOptions } from '@cassiopeia/client'
import type { Connection, KeyedRandom, Network, Simulation } from '@cassiopeia/env'
import type { AccessAnswer } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import {
  type AccessHistory,
  type Credential,
  count,
  type Session,
  type Validity,
  wallMsAt,
} from './history'

export const SECRET = 'the secret of a simulated cluster'
export const CALL_TIMEOUT_MS = 2_000
/** A call that settles later than this after its time limit hangs. */
const LATE_MS = 100
/** Longer than a change waits for the members, so that it can name those that are cut off. */
export const EDIT = { timeoutMs: 5_000 }

export type Wants = readonly (readonly [fact: string, isWanted: boolean])[]

export function lasting(): Validity {
  return { endedEpoch: Number.POSITIVE_INFINITY, replacedEpoch: Number.POSITIVE_INFINITY }
}

export const ROOT: Credential = {
  kind: 'secret',
  user: 'default',
  text: SECRET,
  validity: lasting(),
}

export function pick<T>(random: KeyedRandom, items: readonly T[]): T {
  return items[random.below(items.length)]!
}

/** What the administrator, the callers and the faults of one run share. */
export class AccessWorld {
  readonly simulation: Simulation
  /** All passwords and tokens so far, including those that have ended. */
  readonly credentials: Credential[] = []
  /** The keys that were set, each once, with when that began and what is known of the result. */
  readonly writes = new Map<string, { beginMs: number; isStored: boolean | undefined }>()
  /** The address of the node that is cut off from the others. Callers prefer it. */
  isolated: string | undefined
  /** The connections of clients that have not closed. */
  readonly open = new Set<Connection>()
  isOver = false

  constructor(
    readonly cluster: SimulatedCluster,
    readonly history: AccessHistory,
    readonly ca: string,
  ) {
    this.simulation = cluster.simulation
  }

  get nowMs(): number {
    return this.simulation.nowMs
  }

  get wallMs(): number {
    return wallMsAt(this.history, this.nowMs)
  }

  /** The indexes of the nodes that run. */
  get running(): number[] {
    const { cluster } = this
    return [...cluster.contactPoints.keys()].filter((index) => cluster.isRunning(index))
  }

  addressOf(index: number): string {
    return this.cluster.contactPoints[index]!
  }

  /** Records that a node has ended. */
  noteDown(index: number): void {
    this.history.epochs.get(this.addressOf(index))!.push({ fromMs: this.nowMs, epoch: undefined })
  }

  /** Creates a client. A machine has one at a time, since the fault is the machine's. */
  client(session: Session): CassioClient {
    const { machine, credential, pinned, fault, isPlain } = session
    const { kind, user, text } = credential
    const ports = this.cluster.clientPorts(machine)
    this.simulation.setTlsFault(machine, fault)
    const tls = { ca: this.ca }
    const logins: Record<Credential['kind'], ClientOptions> = {
      secret: isPlain ? { secret: text, tls: false } : { secret: text },
      password: { user, password: text, tls },
      token: { token: text, tls },
    }
    return new CassioClient({
      contactPoints: pinned === undefined ? this.cluster.contactPoints : [pinned],
      timeoutMs: CALL_TIMEOUT_MS,
      connectTimeoutMs: CALL_TIMEOUT_MS,
      ports: { ...ports, network: this.tapped(ports.network, session) },
      ...logins[kind],
    })
  }

  /** Awaits a call. @returns its result, or its error. */
  async settle<T>(what: string, call: Promise<T>, limitMs = CALL_TIMEOUT_MS) {
    const beginMs = this.nowMs
    const result = await call.catch((error: unknown) => {
      if (error instanceof CassioError) return error
      throw error
    })
    const tookMs = this.nowMs - beginMs
    if (tookMs > limitMs + LATE_MS) this.history.violations.push(`hang: ${what}: ${tookMs} ms`)
    return result
  }

  /** Records an edit. @returns its epoch; Infinity if the call has failed. */
  async edit(name: string, wants: Wants, call: Promise<AccessAnswer>): Promise<number> {
    const beginMs = this.nowMs
    const result = await this.settle(name, call, EDIT.timeoutMs)
    const isFailed = result instanceof CassioError
    const answer = isFailed ? undefined : { ...result, atMs: this.nowMs }
    this.history.edits.push({ name, wants: new Map(wants), beginMs, answer })
    count(this.history, isFailed ? 'failed edit' : `edit ${name.split(' ')[0]}`)
    if (answer?.pending.length) count(this.history, 'unconfirmed edit')
    // A change with an unknown outcome may still be decided until its deadline.
    if (isFailed && result.applied !== 'none' && result.code !== 'CASSIO_REFUSED') {
      await this.simulation.sleep(Math.max(0, beginMs + EDIT.timeoutMs - this.nowMs))
    }
    return answer?.epoch ?? Number.POSITIVE_INFINITY
  }

  /** Awaits a call that must succeed. */
  async demand(rule: string, what: string, call: Promise<unknown>): Promise<void> {
    const result = await this.settle(what, call)
    if (!(result instanceof CassioError)) return
    this.history.violations.push(`${rule}: ${what} at ${this.nowMs} ms: ${result.message}`)
  }

  /** A network that reaches only the session's node, and looks for credentials in all it sends. */
  private tapped(network: Network, { machine, credential, pinned, fault }: Session): Network {
    return {
      tls: network.tls,
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, handlers, tls) => {
        const isBlocked = pinned !== undefined && pinned !== `${address.host}:${address.port}`
        const onClose = (error?: Error) => {
          this.open.delete(connection)
          handlers.onClose(error)
        }
        const target = isBlocked ? { ...address, port: 1 } : address
        const tap = Object.assign(Object.create(handlers), { onClose })
        const connection = network.dial(target, tap, tls)
        this.open.add(connection)
        const write = connection.write.bind(connection)
        connection.write = (bytes) => {
          const isVerified = connection.channel !== undefined && fault === undefined
          if ((credential.kind === 'secret' || !isVerified) && bytes.includes(credential.text)) {
            const what = `${machine} has sent its ${credential.kind} (${fault ?? 'no fault'})`
            this.history.violations.push(`credentials-sent: ${what} at ${this.nowMs} ms`)
          }
          write(bytes)
        }
        return connection
      },
    }
  }
}
