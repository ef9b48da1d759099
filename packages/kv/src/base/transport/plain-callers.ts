import type { Logger } from '@cassiopeia/env'
import { CassioError, isLoopbackHost, type PlainConnections } from '@cassiopeia/protocol'

/** How many hosts with plaintext connections are listed. Few, as the list is in each heartbeat. */
const HOSTS_SHOWN_MAX = 5
/** Plaintext connections from other machines are logged at most this often. */
const REPORT_MS = 3_600_000

const REQUIRED = 'this node accepts only connections with TLS'

export const REDIS_REFUSAL =
  `ERR CASSIO_TLS_REQUIRED ${REQUIRED}: use rediss://, or redis-cli --tls --cacert ca.crt ` +
  '(cassio cert ca prints that file)'

export function nativeRefusal(): CassioError {
  const advice = "Do not turn TLS off. Without a secret, add the client option 'tls'."
  return new CassioError('CASSIO_TLS_REQUIRED', REQUIRED, { advice })
}

export function cqlRefusal(): CassioError {
  const how =
    "use the driver's SSL options, or cqlsh --ssl (cassio cert ca prints the CA's certificate)"
  return new CassioError('CASSIO_TLS_REQUIRED', `${REQUIRED}: ${how}`)
}

type Counts = { -readonly [Kind in keyof PlainConnections]: number }

export type PlainCount = Pick<PlainCallers<unknown>, 'counts' | 'hosts' | 'accepted' | 'report'>

/** Counts the open connections without TLS, by kind and by host. */
export class PlainCallers<Caller> {
  readonly counts: Counts = { peers: 0, sdk: 0, redis: 0, http: 0 }
  /** How many plaintext connections have been accepted in all. */
  accepted = 0
  private readonly callers = new Map<Caller, { kind: keyof PlainConnections; host: string }>()
  private readonly byHost = new Map<string, number>()
  /** The latest remote host that has connected in plain text since the last `report`. */
  private unreported: string | undefined
  private reportedMs = Number.NEGATIVE_INFINITY

  /** Some of the hosts that have a connection now. */
  get hosts(): readonly string[] {
    const hosts: string[] = []
    for (const host of this.byHost.keys()) if (hosts.push(host) === HOSTS_SHOWN_MAX) break
    return hosts
  }

  all(): readonly Caller[] {
    return [...this.callers.keys()]
  }

  add(caller: Caller, kind: keyof PlainConnections, host: string): void {
    if (this.callers.has(caller)) return
    this.callers.set(caller, { kind, host })
    this.counts[kind] = (this.counts[kind] ?? 0) + 1
    this.accepted += 1
    this.byHost.set(host, (this.byHost.get(host) ?? 0) + 1)
    if (!isLoopbackHost(host)) this.unreported = host
  }

  delete(caller: Caller): void {
    const entry = this.callers.get(caller)
    if (entry === undefined) return
    this.callers.delete(caller)
    this.counts[entry.kind]! -= 1
    const others = this.byHost.get(entry.host)! - 1
    if (others === 0) this.byHost.delete(entry.host)
    else this.byHost.set(entry.host, others)
  }

  /** Logs that other machines connect in plain text. @param nowMs By the monotonic clock. */
  report(nowMs: number, logger: Logger): void {
    if (this.unreported === undefined || nowMs - this.reportedMs < REPORT_MS) return
    logger.warn('other machines connect without TLS', {
      latest: this.unreported,
      ...this.counts,
      advice: 'cassio status counts such connections. To end them, type: cassio tls require',
    })
    this.unreported = undefined
    this.reportedMs = nowMs
  }
}
