import type { Address, Ports, Probes, Timer } from '@cassiopeia/env'
import { formatAddress, formatDuration } from '@cassiopeia/protocol'
import {
  type Check,
  CheckCore,
  type CheckResult,
  type CheckStatus,
  type CheckTarget,
  statusOfExit,
  statusOfHttp,
} from './check'
import { requestFollowing } from './redirects'

export interface CheckPorts extends Pick<Ports, 'clock' | 'timers' | 'network'> {
  readonly probes: Probes
}

const GRPC_SERVING = 1

/** Runs one check periodically, never twice at the same time, from `start` until `close`. */
export class CheckRunner {
  isClosed = false
  private readonly core: CheckCore
  private timer: Timer | undefined
  private running: AbortController | undefined
  private reportedMs: number | undefined

  /**
   * @param onChange Called when the status has changed.
   * @param onReport Called after each report to a ttl check (a check whose results the program
   * sends itself). `isChange` says whether the report changed the status.
   */
  constructor(
    readonly check: Check,
    private readonly ports: CheckPorts,
    private readonly onChange: () => void,
    private readonly onReport?: (isChange: boolean) => void,
  ) {
    // A ttl check's results come from the program itself, so one failure makes it critical.
    const failures = check.target.type === 'ttl' ? 1 : check.failures
    this.core = new CheckCore({ ...check, failures }, ports.clock.monotonicMs())
  }

  /** Undefined until the first result, unless the check has an `assumed` status. */
  get status(): CheckStatus | undefined {
    return this.core.status
  }

  get output(): string {
    return this.core.output
  }

  /** The time since the last report, or since the start. Undefined if this is not a ttl check. */
  get reportAgeMs(): number | undefined {
    const { reportedMs } = this
    return reportedMs === undefined ? undefined : this.ports.clock.monotonicMs() - reportedMs
  }

  start(): void {
    const { target, initial = 'critical' } = this.check
    if (target.type === 'ttl') this.report({ status: initial, output: 'no report yet' })
    else this.probe(target)
  }

  /**
   * Records a result that the program itself has reported to a ttl check.
   * @param ageMs How long ago the report was made.
   * @returns false if this is not a ttl check.
   */
  report(result: CheckResult, ageMs = 0): boolean {
    const { target } = this.check
    if (target.type !== 'ttl' || this.isClosed) return false
    this.timer?.cancel()
    this.reportedMs = this.ports.clock.monotonicMs() - ageMs
    const before = this.status
    const expire = () =>
      this.take({ status: 'critical', output: `no report for ${formatDuration(target.ttlMs)}` })
    if (ageMs >= target.ttlMs) expire()
    else {
      this.timer = this.ports.timers.after(target.ttlMs - ageMs, expire)
      this.take(result)
    }
    this.onReport?.(this.status !== before)
    return true
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
    this.running?.abort()
  }

  private probe(target: Exclude<CheckTarget, { type: 'ttl' }>): void {
    const { clock, timers } = this.ports
    const running = new AbortController()
    const end = (result: CheckResult) => {
      if (running.signal.aborted) return
      running.abort()
      this.timer?.cancel()
      this.take(result)
      if (this.isClosed) return
      this.timer = timers.after(this.core.pauseMs(clock.monotonicMs()), () => this.probe(target))
    }
    const fail = (output: string) => end({ status: 'critical', output })
    const { timeoutMs } = this.check
    this.running = running
    this.timer = timers.after(timeoutMs, () => fail(`no result in ${formatDuration(timeoutMs)}`))
    this.runProbe(target, running.signal).then(end, (error: NodeJS.ErrnoException) =>
      // If a host name has several addresses and all fail, the error has only a code.
      fail(error.message || String(error.code)),
    )
  }

  private async runProbe(
    target: Exclude<CheckTarget, { type: 'ttl' }>,
    signal: AbortSignal,
  ): Promise<CheckResult> {
    if (target.type === 'tcp') return this.connect(target.address, signal)
    if (target.type === 'run') {
      const { code, output } = await this.ports.probes.run(target.command, signal)
      return { status: statusOfExit(code), output: `exit code ${code}${output && `: ${output}`}` }
    }
    if (target.type === 'grpc') {
      const { code, output } = await this.ports.probes.grpcHealth!(target, signal)
      return { status: code === GRPC_SERVING ? 'passing' : 'critical', output }
    }
    const { code, output } = await requestFollowing(this.ports.probes, target, signal)
    return { status: statusOfHttp(code), output: `status ${code}${output && `: ${output}`}` }
  }

  private connect(address: Address, signal: AbortSignal): Promise<CheckResult> {
    return new Promise((resolve, reject) => {
      const connection = this.ports.network.dial(address, {
        onOpen: () => resolve({ status: 'passing', output: `${formatAddress(address)} accepts` }),
        onData() {},
        onClose: (error) => reject(error ?? new Error('the connection was closed')),
      })
      signal.addEventListener('abort', () => connection.destroy())
    })
  }

  private take(result: CheckResult): void {
    if (this.core.take(result)) this.onChange()
  }
}
