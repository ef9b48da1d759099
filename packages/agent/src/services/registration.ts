import type { CassioClient, Mirror } from '@cassiopeia/client'
import { type Listener, type Ports, type Probes, Sleeper } from '@cassiopeia/env'
import { formatAddress } from '@cassiopeia/protocol'
import { serviceKey } from '../catalog/records'
import type { CheckStatus } from '../checks/check'
import { HttpError, isSameSecret, refuseWebPages } from '../http/exchange'
import { serveHttp } from '../http/serve'
import type { Definition, HostIdentity } from './definition'
import { LocalServices } from './local-services'
import { followMaintenance, MAINTENANCE_PREFIX } from './maintenance'
import { Registrar, type RegistrarOptions } from './registrar'

export interface HostPorts
  extends Pick<Ports, 'clock' | 'timers' | 'random' | 'network' | 'logger'> {
  readonly probes: Probes
}

export interface RegistrationOptions extends Omit<RegistrarOptions, 'leaseName'> {
  readonly definition: Definition
  readonly identity: HostIdentity
}

/** A program reports its health by calling a URL. This maps the URL's last part to the status. */
export const REPORTS: Readonly<Record<string, CheckStatus>> = Object.freeze({
  pass: 'passing',
  warn: 'warning',
  fail: 'critical',
})

/** A shutdown waits this long for the status 'draining' to be written to the cluster. */
const DRAINING_WRITE_MS = 1_000

/** One service under a lease of its own: what `cassio service` runs. */
export class Registration {
  readonly key: string
  private readonly registrar: Registrar
  private readonly services: LocalServices
  private readonly sleeper: Sleeper
  private maintenance: Mirror | undefined
  private reports: Listener | undefined
  private isHurried = false

  constructor(
    private readonly client: CassioClient,
    private readonly ports: HostPorts,
    private readonly options: RegistrationOptions,
  ) {
    this.key = serviceKey({ ...options.definition, host: options.identity.host })
    this.registrar = new Registrar(client, ports, { ...options, leaseName: this.key })
    this.services = new LocalServices(options.identity, this.registrar, ports)
    this.sleeper = new Sleeper(ports.timers)
  }

  get wasRegistered(): boolean {
    return this.registrar.hasWritten
  }

  /** Starts the checks. The service is registered when they have results. */
  start(): void {
    const { logger } = this.ports
    this.services.add(this.options.definition)
    let hasWarned = false
    this.maintenance = this.client.mirror(MAINTENANCE_PREFIX, {
      onProblem: ({ message }) => {
        if (hasWarned || this.maintenance?.isReady) return
        hasWarned = true
        logger.warn('cannot register yet', { key: this.key, reason: message })
      },
    })
    void followMaintenance(this.maintenance, this.services, logger)
  }

  /**
   * Listens on loopback for reports to the ttl checks. The path is random, so that other users of
   * the host cannot report.
   * @returns the URL, to which a program adds /pass, /warn or /fail; undefined without such checks.
   */
  async listenForReports(): Promise<string | undefined> {
    const { checks } = this.options.definition
    if (!checks.some(({ target }) => target.type === 'ttl')) return undefined
    const secret = this.ports.random.bytes(16).toString('hex')
    this.reports = await serveHttp(this.ports, { host: '127.0.0.1', port: 0 }, (request) => {
      refuseWebPages(request.headers)
      const [, given = '', word = ''] = request.path.split('/')
      if (!isSameSecret(given, secret) || !Object.hasOwn(REPORTS, word)) {
        throw new HttpError(404, 'expected $CASSIO_CHECK_URL/pass, /warn or /fail')
      }
      const result = { status: REPORTS[word]!, output: request.query.get('note') ?? '' }
      for (const { id } of checks) this.services.monitor(id)?.report(result)
      return {}
    })
    return `http://${formatAddress(this.reports.address)}/${secret}`
  }

  /** Lists the service as draining, and waits `drainMs` for its users to notice. */
  async drain(drainMs: number): Promise<void> {
    this.registrar.leave()
    this.services.drain()
    await this.registrar.tried(DRAINING_WRITE_MS)
    if (!this.isHurried) await this.sleeper.sleep(drainMs)
  }

  /** Stops the checks, and removes the service. May be called twice. */
  async close(): Promise<void> {
    this.isHurried = true
    this.sleeper.wake()
    this.services.close()
    await Promise.all([this.registrar.close(), this.maintenance?.close(), this.reports?.close()])
  }
}
