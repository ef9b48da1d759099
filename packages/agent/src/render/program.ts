import { type ConfigFiles, type Ports, type ProbeResult, type Probes, sleep } from '@cassiopeia/env'
import { formatDuration } from '@cassiopeia/protocol'
import type { RenderBlocker } from './rollout'
import type { FileSettings } from './settings'

export interface RenderPorts
  extends Pick<Ports, 'clock' | 'timers' | 'random' | 'disk' | 'logger'> {
  readonly probes: Probes
  readonly files: ConfigFiles
}

const PROBE_EVERY_MS = 100
const PROBE_TIMEOUT_MS = 2_000
/** After one probe has passed, this many failed probes in a row end `observe` early. */
const PROBE_FAILURES_MAX = 3

/**
 * Controls the program that reads a rendered file. The *check* validates the file, the *reload*
 * makes the program read it, and the *probe* tests the program's health. Each step returns its
 * failure, or undefined. Commands are run exactly as the user typed them: they get the file's path
 * only through the variable FILE, and never get any data from the cluster.
 */
export class Program {
  constructor(
    private readonly settings: FileSettings,
    private readonly target: { readonly path: string },
    private readonly ports: RenderPorts,
  ) {}

  /** Whether the check ignores $FILE and reads the file's real path, as `nginx -t` does. */
  get checksInPlace(): boolean {
    const { check } = this.settings
    return check !== undefined && !/\$\{?FILE\b|%FILE%/.test(check)
  }

  async check(path: string): Promise<RenderBlocker | undefined> {
    const { check, timeoutMs } = this.settings
    return check === undefined ? undefined : this.run('check', check, path, timeoutMs)
  }

  async reload(): Promise<RenderBlocker | undefined> {
    const { run, signal, timeoutMs } = this.settings
    if (run !== undefined) return this.run('reload', run, this.target.path, timeoutMs)
    try {
      if (signal !== undefined) await this.ports.files.signal(signal.pidFile, signal.name)
      return undefined
    } catch (error) {
      return { kind: 'reload', message: `the signal was not sent: ${(error as Error).message}` }
    }
  }

  /** Probes for `probeMs`. The program may be down at first, but not at the end. */
  async observe(): Promise<RenderBlocker | undefined> {
    if (this.settings.probe === undefined) return undefined
    const { clock, timers } = this.ports
    const endMs = clock.monotonicMs() + this.settings.probeMs
    let hasPassed = false
    for (let failures = 0; ; await sleep(timers, PROBE_EVERY_MS)) {
      const failure = await this.probe()
      hasPassed ||= failure === undefined
      failures = failure === undefined ? 0 : failures + 1
      const hasTimedOut = clock.monotonicMs() >= endMs
      if (failure === undefined && hasTimedOut) return undefined
      if (failures >= PROBE_FAILURES_MAX && (hasPassed || hasTimedOut)) return failure
    }
  }

  async probe(): Promise<RenderBlocker | undefined> {
    const { probe: url } = this.settings
    if (url === undefined) return undefined
    if (url.startsWith('run:'))
      return this.run('probe', url.slice(4), this.target.path, PROBE_TIMEOUT_MS)
    const attempt = (signal: AbortSignal) => this.ports.probes.request({ url }, signal)
    const result = await this.withTimeout(PROBE_TIMEOUT_MS, attempt)
    if (typeof result !== 'string' && result.code >= 200 && result.code < 300) return undefined
    const why = typeof result === 'string' ? result : `status ${result.code}`
    return { kind: 'probe', message: `the probe failed: ${why}` }
  }

  private async run(
    kind: 'check' | 'reload' | 'probe',
    command: string,
    path: string,
    timeoutMs: number,
  ): Promise<RenderBlocker | undefined> {
    const options = { environment: { FILE: path }, leavesChildren: kind === 'reload' }
    const attempt = (signal: AbortSignal) => this.ports.probes.run(command, signal, options)
    const result = await this.withTimeout(timeoutMs, attempt)
    if (typeof result === 'string') return { kind, message: `the ${kind} failed: ${result}` }
    const { code: exitCode, output } = result
    if (exitCode === 0) return undefined
    // The start and the end are shown: a program may print many warnings before its error.
    const line = output.replace(/\p{Cc}+/gu, ' ').replace(/^(.{500}).{5,}(.{500})$/s, '$1 ... $2')
    const detail = line && `: ${line}`
    return { kind, message: `the ${kind} failed with exit code ${exitCode}${detail}`, exitCode }
  }

  /** @returns the result, or why there is none. */
  private withTimeout(
    timeoutMs: number,
    attempt: (signal: AbortSignal) => Promise<ProbeResult>,
  ): Promise<ProbeResult | string> {
    return new Promise((resolve) => {
      const running = new AbortController()
      const timer = this.ports.timers.after(timeoutMs, () => {
        resolve(`no result in ${formatDuration(timeoutMs)}`)
        running.abort()
      })
      void attempt(running.signal)
        .then(resolve, (error: NodeJS.ErrnoException) => resolve(error.message || `${error.code}`))
        .finally(() => timer.cancel())
    })
  }
}
