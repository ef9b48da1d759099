import { CassioError } from '@cassiopeia/protocol'
import type { Check } from '../checks/check'
import type { CheckRunner } from '../checks/check-runner'
import { HttpError } from '../http/exchange'
import { CHECKS_MAX, type Definition } from '../services/definition'
import type { LocalServices } from '../services/local-services'
import { isReason } from '../services/maintenance'
import { isRefusal, type Registrar } from '../services/registrar'
import { SavedFile, type SavedFilePorts } from '../services/saved-file'
import {
  type CheckRegistration,
  type FormTerms,
  parseCheckRegistration,
  parseRegistration,
  withChecksOf,
  withoutChecks,
} from './registration-form'

/** A registration waits this long for the cluster, so that the caller learns of a refusal. */
const REFUSAL_WAIT_MS = 1_000

interface Saved {
  /** The bodies of the requests that registered services. */
  readonly bodies: readonly unknown[]
  readonly maintenance: readonly (readonly [id: string, reason: string])[]
  /** The bodies of the checks that were registered separately from their service. */
  readonly checks?: readonly unknown[]
  /** The ids of the checks in `bodies` that were deregistered. Only older releases write it. */
  readonly removedChecks?: readonly string[]
  readonly hostMaintenance?: string | undefined
}

/** A function that throws if the request may not register these checks. */
export type CheckGuard = (checks: readonly Check[]) => void

const HOST_CHECKS_MAX = 256
const REASONS_LOGGED_MAX = 10
const WARNINGS_MAX = 100

/**
 * The services and checks that programs have registered by HTTP. Some programs register only once,
 * when they start, so the list is kept in a file for the agent's next start. The file has the
 * bodies of the requests, which are validated again when the file is loaded.
 */
export class SavedRegistrations {
  private readonly bodies = new Map<string, { body: unknown; definition: Definition }>()
  private readonly checks = new Map<string, CheckRegistration & { body: unknown }>()
  private readonly warnings = new Set<string>()
  private readonly file: SavedFile

  constructor(
    private readonly services: LocalServices,
    private readonly registrar: Registrar,
    private readonly ports: SavedFilePorts,
    private readonly path: string | undefined,
    private readonly terms: FormTerms,
  ) {
    this.file = new SavedFile(ports, path, 'registrations', () => this.contents())
  }

  /** Call this after adding the services from the agent's settings, which take precedence. */
  async load(): Promise<void> {
    const { path } = this
    if (path === undefined) return
    const warn = ({ code, message }: NodeJS.ErrnoException) => {
      if (code !== 'ENOENT') this.ports.logger.warn('ignored a registration', { path, message })
    }
    try {
      const saved = JSON.parse((await this.ports.disk.readFile(path)).toString()) as Saved
      const terms = { ...this.terms, isSaved: true }
      const each = (bodies: readonly unknown[], take: (body: unknown) => void) => {
        for (const body of bodies) {
          try {
            take(body)
          } catch (error) {
            warn(error as Error)
          }
        }
      }
      each(saved.bodies, (body) => this.register(body, parseRegistration(body, terms)))
      for (const id of this.bodies.keys()) this.dropChecks(id, saved.removedChecks ?? [])
      each(saved.checks ?? [], (body) =>
        this.registerCheck(body, parseCheckRegistration(body, terms)),
      )
      if (isReason(saved.hostMaintenance)) this.services.maintainHost(saved.hostMaintenance)
      for (const [id, reason] of saved.maintenance) {
        if (isReason(reason)) this.services.maintain(id, reason)
      }
    } catch (error) {
      warn(error as Error)
    }
  }

  /**
   * The checks in a body replace those of the previous body. A body without checks keeps them.
   * @param replacesChecks Removes all checks of the service that are not in the body.
   * @throws CassioError CASSIO_INVALID, CASSIO_FORBIDDEN, CASSIO_REFUSED; HttpError 403, 501.
   */
  async add(body: unknown, guard: CheckGuard, replacesChecks: boolean): Promise<void> {
    const definition = this.parse(parseRegistration, body)
    const { id } = definition
    guard(definition.checks)
    this.refuseSettings(id)
    const undo = this.undoOf(id)
    this.forgetChecks(id, (each) => replacesChecks || definition.checks.some((c) => c.id === each))
    const kept = replacesChecks || definition.checks.length > 0 ? undefined : this.bodies.get(id)
    const whole = kept ? withChecksOf(body, kept.body) : body
    const { checks } = kept?.definition ?? definition
    const { key } = this.register(whole, { ...definition, checks })
    await Promise.all([this.file.save(), this.registrar.tried(REFUSAL_WAIT_MS)])
    const failure = this.registrar.failures.get(key)
    if (!isRefusal(failure)) return
    if (this.bodies.get(id)?.body === whole) await undo()
    throw failure
  }

  /** @throws HttpError 403 for a service that the agent's settings define. */
  remove(id: string): Promise<void> {
    this.refuseSettings(id)
    this.forgetChecks(id, () => true)
    this.bodies.delete(id)
    this.services.remove(id)
    return this.file.save()
  }

  /** Adds a check to a service or the host, replacing any with the same id. @throws as `add`. */
  addCheck(body: unknown, guard: CheckGuard): Promise<void> {
    const registration = this.parse(parseCheckRegistration, body)
    guard([registration.check])
    this.registerCheck(body, registration)
    return this.file.save()
  }

  /** @throws HttpError 404; 403 for a check that the agent's settings define. */
  removeCheck(id: string): Promise<void> {
    if (this.services.monitor(id) === undefined) {
      throw new HttpError(404, `Unknown check ID ${JSON.stringify(id)}`)
    }
    const owners = this.ownersOf(id)
    for (const owner of owners) this.refuseSettings(owner)
    this.checks.delete(id)
    this.services.setHostCheck(id, undefined)
    for (const owner of owners) this.dropChecks(owner, [id])
    return this.file.save()
  }

  maintainHost(reason: string | undefined): Promise<void> {
    this.services.maintainHost(reason)
    return this.file.save()
  }

  maintain(id: string, reason: string | undefined): Promise<void> {
    this.services.maintain(id, reason)
    return this.file.save()
  }

  /** Resolves when the file has been written. */
  close(): Promise<void> {
    return this.file.written
  }

  /** Parses a body. Logs its ignored fields only once, as many programs re-register often. */
  private parse<Result>(
    parser: (body: unknown, terms: FormTerms) => Result,
    body: unknown,
  ): Result {
    const ignored: string[] = []
    const result = parser(body, { ...this.terms, onIgnored: (reason) => ignored.push(reason) })
    const reasons = ignored.slice(0, REASONS_LOGGED_MAX).join('; ')
    if (reasons !== '' && !this.warnings.has(reasons) && this.warnings.size < WARNINGS_MAX) {
      this.warnings.add(reasons)
      this.ports.logger.warn('ignored fields of a registration', { reasons })
    }
    return result
  }

  /** Returns a function that restores the present registration, unless that is refused too. */
  private undoOf(id: string): () => Promise<void> {
    const before = this.bodies.get(id)
    if (before === undefined) return () => this.remove(id)
    const { key, monitors } = this.services.get(id)!
    const wasWritten = this.registrar.isWritten(key)
    const added = [...this.checks].filter(([, { serviceId }]) => serviceId === id)
    return () => {
      if (!wasWritten && isRefusal(this.registrar.failures.get(key))) return this.remove(id)
      for (const [checkId, each] of added) this.checks.set(checkId, each)
      this.register(before.body, before.definition, monitors)
      return this.file.save()
    }
  }

  private register(body: unknown, definition: Definition, earlier?: readonly CheckRunner[]) {
    this.refuseSettings(definition.id)
    const service = this.apply(definition, earlier)
    this.bodies.set(definition.id, { body, definition })
    return service
  }

  /** Takes checks out of a service's body, and runs the service without them. */
  private dropChecks(serviceId: string, ids: readonly string[]): void {
    const { body, definition } = this.bodies.get(serviceId)!
    const checks = definition.checks.filter(({ id }) => !ids.includes(id))
    const isSame = checks.length === definition.checks.length
    this.register(isSame ? body : withoutChecks(body, definition, ids), { ...definition, checks })
  }

  /** Runs a service with the checks of its body, plus those added since. */
  private apply(definition: Definition, earlier?: readonly CheckRunner[]) {
    const added = [...this.checks.values()].filter(({ serviceId }) => serviceId === definition.id)
    const checks = definition.checks.filter(({ id }) => !added.some(({ check }) => check.id === id))
    const whole = { ...definition, checks: [...checks, ...added.map(({ check }) => check)] }
    return this.services.add(whole, () => void this.remove(definition.id), earlier)
  }

  private registerCheck(body: unknown, registration: CheckRegistration): void {
    const { services } = this
    const { check, serviceId } = registration
    const service = serviceId === undefined ? undefined : services.get(serviceId)
    if (serviceId !== undefined && service === undefined) {
      throw new HttpError(400, `ServiceID ${JSON.stringify(serviceId)} does not exist`)
    }
    if (serviceId !== undefined) this.refuseSettings(serviceId)
    const exists = services.monitor(check.id) !== undefined
    const owners = this.ownersOf(check.id)
    const isMoved =
      exists && (service ? !owners.includes(service.definition.id) : owners.length > 0)
    const count = service?.monitors.length ?? services.hostMonitors.size
    const countMax = service === undefined ? HOST_CHECKS_MAX : CHECKS_MAX
    if ((!exists || isMoved) && count >= countMax) {
      const owner = service === undefined ? 'host' : 'service'
      throw new CassioError('CASSIO_REFUSED', `a ${owner} has at most ${countMax} checks`)
    }
    if (isMoved) void this.removeCheck(check.id)
    this.checks.set(check.id, { ...registration, body })
    if (serviceId === undefined) services.setHostCheck(check.id, check)
    else this.apply(this.bodies.get(serviceId)!.definition)
  }

  private ownersOf(checkId: string): string[] {
    const has = ({ checks }: Definition) => checks.some(({ id }) => id === checkId)
    return this.services.all().flatMap(({ definition }) => (has(definition) ? definition.id : []))
  }

  private forgetChecks(serviceId: string, isChosen: (checkId: string) => boolean): void {
    for (const [id, each] of this.checks) {
      if (each.serviceId === serviceId && isChosen(id)) this.checks.delete(id)
    }
  }

  /** @throws HttpError 403 if the agent's settings define the service. */
  private refuseSettings(id: string): void {
    if (this.bodies.has(id) || this.services.get(id) === undefined) return
    throw new HttpError(
      403,
      `the service ${id} is defined in the agent's settings; change it there`,
    )
  }

  private contents(): Saved {
    const maintenance = this.services
      .all()
      .flatMap(({ definition, maintenance: reason }) =>
        reason === undefined ? [] : [[definition.id, reason] as const],
      )
    return {
      bodies: [...this.bodies.values()].map(({ body }) => body),
      maintenance,
      checks: [...this.checks.values()].map(({ body }) => body),
      hostMaintenance: this.services.hostMaintenance,
    }
  }
}
