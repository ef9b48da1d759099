import type { Logger, Timer } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import {
  isHealthy,
  optionalFields,
  type Service,
  type Status,
  serviceKey,
} from '../catalog/records'
import { type Check, worstOf } from '../checks/check'
import { type CheckPorts, CheckRunner } from '../checks/check-runner'
import type { Definition, HostIdentity } from './definition'
import type { Registrar } from './registrar'

/** Half of a lease's key limit, because deleted keys still count against it for 10 s. */
const SERVICES_MAX = 5_000

export interface LocalService {
  readonly definition: Definition
  readonly key: string
  readonly monitors: readonly CheckRunner[]
  /** Undefined until each check has had a result, or the service is known to be unhealthy. */
  record: Service | undefined
  /** The reason, if this one instance is in maintenance. */
  maintenance: string | undefined
  /** Whether the service has been critical for `removeAfterMs`, and so is not listed. */
  isOverdue: boolean
}

interface Entry extends LocalService {
  /** A timer for each of the service's own critical checks that has `removeAfterMs`. */
  readonly removals: Map<Check, { readonly timer: Timer; isDue: boolean }>
  readonly onOverdue: (() => void) | undefined
}

/** Runs the checks of this process's services, and passes their records to the `Registrar`. */
export class LocalServices {
  /** The checks of the whole host, by id. They affect the status of each of its services. */
  readonly hostMonitors = new Map<string, CheckRunner>()
  /** The reason, if the whole host is in maintenance. */
  hostMaintenance: string | undefined
  /** Called after a program has reported to a ttl check. `isChange`: the status has changed. */
  onReport: ((isChange: boolean) => void) | undefined
  /** Called when a check has become critical, or has been removed. */
  onCheckFailure: (() => void) | undefined
  private readonly entries = new Map<string, Entry>()
  /** Maintenance reasons, by lower-case service name, then by the exact spelling of the name. */
  private readonly reasonsByName = new Map<string, Map<string, string>>()
  private isOpen = false
  private isDraining = false

  constructor(
    readonly identity: HostIdentity,
    private readonly registrar: Pick<Registrar, 'put'>,
    private readonly ports: CheckPorts & { readonly logger: Logger },
  ) {}

  get(id: string): LocalService | undefined {
    return this.entries.get(id)
  }

  all(): LocalService[] {
    return [...this.entries.values()]
  }

  allMonitors(): CheckRunner[] {
    return [...this.all().flatMap(({ monitors }) => monitors), ...this.hostMonitors.values()]
  }

  /** All checks with this id. Programs may give the checks of several services the same id. */
  monitors(checkId: string): CheckRunner[] {
    return this.allMonitors().filter(({ check }) => check.id === checkId)
  }

  monitor(checkId: string): CheckRunner | undefined {
    for (const { monitors } of this.entries.values()) {
      const found = monitors.find(({ check }) => check.id === checkId)
      if (found !== undefined) return found
    }
    return this.hostMonitors.get(checkId)
  }

  /**
   * Adds a service, or replaces the one with its id. The old record stays listed until the new
   * checks have results. A `Check` object that the service has already runs on untouched. Any other
   * counts as registered again, so its TTL and its `removeAfterMs` begin again.
   * @param onOverdue Called when the service has been critical for `removeAfterMs`.
   * @param earlier The runners of a registration that is being restored. Their statuses go on.
   * @throws CassioError CASSIO_REFUSED beyond `SERVICES_MAX`.
   */
  add(
    definition: Definition,
    onOverdue?: () => void,
    earlier: readonly CheckRunner[] = [],
  ): LocalService {
    const before = this.entries.get(definition.id)
    if (before === undefined && this.entries.size >= SERVICES_MAX) {
      throw new CassioError('CASSIO_REFUSED', `a host has at most ${SERVICES_MAX} services`)
    }
    const key = serviceKey({ ...definition, host: this.identity.host })
    const running = before?.monitors ?? []
    const monitors = definition.checks.map((check) => {
      const untouched = running[before?.definition.checks.indexOf(check) ?? -1]
      if (untouched !== undefined) return untouched
      const last = [...earlier, ...running].find((each) => each.check.id === check.id)
      return this.monitorFor(check, last, () => this.publish(this.entries.get(definition.id)!))
    })
    for (const monitor of running) if (!monitors.includes(monitor)) monitor.close()
    if (before !== undefined && before.key !== key) this.registrar.put(before.key, undefined)
    const entry: Entry = {
      definition,
      key,
      monitors,
      record: before?.record,
      maintenance: before?.maintenance,
      isOverdue: false,
      removals: before?.removals ?? new Map(),
      onOverdue,
    }
    this.entries.set(definition.id, entry)
    for (const monitor of new Set(monitors)) if (!running.includes(monitor)) monitor.start()
    this.publish(entry)
    if (running.some((each) => !monitors.includes(each))) this.onCheckFailure?.()
    return entry
  }

  remove(id: string): void {
    const entry = this.entries.get(id)
    if (entry === undefined) return
    stop(entry)
    this.entries.delete(id)
    this.registrar.put(entry.key, undefined)
    this.onCheckFailure?.()
  }

  /** The reason, if this instance or all with its name are in maintenance. */
  maintenanceOf({ definition, maintenance }: LocalService): string | undefined {
    const [ofName] = this.reasonsByName.get(definition.name.toLowerCase())?.values() ?? []
    return maintenance ?? ofName
  }

  /** @param reason Undefined ends the maintenance. */
  maintain(id: string, reason: string | undefined): void {
    const entry = this.entries.get(id)
    if (entry === undefined) return
    entry.maintenance = reason
    this.publish(entry)
  }

  /** Like `maintain`, for all present and later instances of a service. */
  maintainAll(name: string, reason: string | undefined): void {
    const reasons = this.reasonsByName.get(name.toLowerCase()) ?? new Map<string, string>()
    if (reason === undefined) reasons.delete(name)
    else reasons.set(name, reason)
    if (reasons.size === 0) this.reasonsByName.delete(name.toLowerCase())
    else this.reasonsByName.set(name.toLowerCase(), reasons)
    this.publishAll()
  }

  /** Like `maintain`, for all services. */
  maintainHost(reason: string | undefined): void {
    this.hostMaintenance = reason
    this.publishAll()
  }

  /** Adds or replaces a check of the host. @param check Undefined removes it. */
  setHostCheck(id: string, check: Check | undefined): void {
    const before = this.hostMonitors.get(id)
    const monitor = check && this.monitorFor(check, before, () => this.publishAll())
    if (monitor === before) return
    before?.close()
    if (monitor === undefined) this.hostMonitors.delete(id)
    else this.hostMonitors.set(id, monitor)
    monitor?.start()
    this.publishAll()
    if (monitor === undefined) this.onCheckFailure?.()
  }

  /** Starts registering. Call it once maintenance is known, which overrides the checks' status. */
  open(): void {
    this.isOpen = true
    this.publishAll()
  }

  drain(): void {
    this.isDraining = true
    this.publishAll()
  }

  /** Stops the checks. The services stay registered until the registrar's lease ends. */
  close(): void {
    for (const entry of this.entries.values()) stop(entry)
    this.entries.clear()
    for (const monitor of this.hostMonitors.values()) monitor.close()
  }

  /**
   * Returns the runner that follows `last`. An unchanged check keeps running, so that its failures
   * add up however often it is registered. A ttl check keeps its status and gets a new TTL. Any
   * other check keeps its status if it has the same target.
   */
  private monitorFor(check: Check, last: CheckRunner | undefined, publish: () => void) {
    const textOf = ({ initial: _, assumed: __, ...terms }: Check) => JSON.stringify(terms)
    if (last && !last.isClosed && textOf(last.check) === textOf(check)) {
      if (check.target.type === 'ttl') last.report({ status: last.status!, output: last.output })
      return last
    }
    const isSame = JSON.stringify(last?.check.target) === JSON.stringify(check.target)
    const initial = last?.status ?? check.initial
    const assumed = (isSame && last?.status) || check.assumed
    const onReport = (isChange: boolean) => this.onReport?.(isChange)
    const onChange = () => {
      publish()
      if (monitor.status === 'critical') this.onCheckFailure?.()
    }
    const monitor = new CheckRunner({ ...check, initial, assumed }, this.ports, onChange, onReport)
    return monitor
  }

  private publishAll(): void {
    for (const entry of this.entries.values()) this.publish(entry)
  }

  private publish(entry: Entry): void {
    const statuses = entry.monitors.flatMap(({ status }) => status ?? [])
    const { id, name, address, port, tags, meta } = entry.definition
    const reason = this.maintenanceOf(entry) ?? this.hostMaintenance
    const ofHost = [...this.hostMonitors.values()].flatMap(({ status }) => status ?? [])
    let status: Status = reason === undefined ? worstOf([...statuses, ...ofHost]) : 'maintenance'
    if (this.isDraining) status = 'draining'
    this.timeRemovals(entry, status)
    if (statuses.length < entry.monitors.length && isHealthy({ status })) return
    if (status !== entry.record?.status) {
      const output = entry.monitors.find((each) => each.status !== 'passing')?.output
      this.ports.logger.info(`${id} is ${status === 'maintenance' ? 'in ' : ''}${status}`, {
        service: name,
        ...(output && { output }),
      })
    }
    const { host } = this.identity
    const why = status === 'maintenance' && reason ? { reason } : {}
    const rest = { ...why, ...optionalFields(entry.definition) }
    entry.record = { id, name, host, address, port, tags, meta, status, ...rest }
    if (this.isOpen) this.registrar.put(entry.key, entry.isOverdue ? undefined : entry.record)
  }

  private timeRemovals(entry: Entry, status: Status): void {
    const { removals, monitors, definition } = entry
    const failing = definition.checks.filter(
      (_, i) => status === 'critical' && monitors[i]!.status === 'critical',
    )
    for (const [check, { timer }] of removals) {
      if (failing.includes(check)) continue
      timer.cancel()
      removals.delete(check)
    }
    for (const check of failing) {
      if (check.removeAfterMs === undefined || removals.has(check)) continue
      const timer = this.ports.timers.after(check.removeAfterMs, () => {
        this.ports.logger.warn(`${definition.id} has been critical for too long, and is removed`)
        removals.get(check)!.isDue = true
        this.publish(this.entries.get(definition.id)!)
        entry.onOverdue?.()
      })
      removals.set(check, { timer, isDue: false })
    }
    entry.isOverdue = [...removals.values()].some(({ isDue }) => isDue)
  }
}

function stop({ monitors, removals }: Entry): void {
  for (const { timer } of removals.values()) timer.cancel()
  for (const monitor of monitors) monitor.close()
}
