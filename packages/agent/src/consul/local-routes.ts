import { type Check, type CheckResult, type CheckStatus, worstOf } from '../checks/check'
import type { CheckRunner } from '../checks/check-runner'
import {
  type Answer,
  HttpError,
  isSet,
  json,
  jsonBody,
  type Request,
  type Routes,
} from '../http/exchange'
import type { LocalService, LocalServices } from '../services/local-services'
import { isReason } from '../services/maintenance'
import { REPORTS } from '../services/registration'
import type { SavedReports } from '../services/saved-reports'
import { refuseFarChecks } from './admission'
import { fieldsOf } from './fields'
import { consulStatus, serviceForm } from './forms'
import type { CheckGuard, SavedRegistrations } from './saved-registrations'

export interface LocalHost {
  readonly services: LocalServices
  readonly registered: SavedRegistrations
  readonly savedReports: Pick<SavedReports, 'written'>
  readonly datacenter: string
  readonly labels: Readonly<Record<string, string>>
  /** The hosts that a remote caller may health-check besides itself. Undefined allows all. */
  readonly checkHosts: readonly string[] | undefined
}

interface ShownCheck extends Pick<CheckRunner, 'status' | 'output'> {
  readonly check: Pick<Check, 'id' | 'name' | 'notes'> & { readonly target: { type: string } }
}

const OUTPUT_CHARACTERS_MAX = 4_096

export function localRoutes(local: LocalHost): Routes {
  const { services, registered, datacenter, labels, checkHosts } = local
  const { host, address } = services.identity
  const requireService = (id: string) => {
    const service = services.get(id)
    if (service !== undefined) return service
    throw new HttpError(404, `Unknown service ID ${JSON.stringify(id)}`)
  }
  /** Records a result that a program has reported for its TTL check. */
  const report = async (
    id: string,
    status: CheckResult['status'],
    output: unknown,
  ): Promise<Answer> => {
    const monitors = services.monitors(id)
    if (monitors.length === 0) throw new HttpError(404, `Unknown check ID ${JSON.stringify(id)}`)
    const result = { status, output: String(output ?? '').slice(0, OUTPUT_CHARACTERS_MAX) }
    const isChange = monitors.some((each) => each.status !== status)
    if (!monitors.map((each) => each.report(result)).includes(true)) {
      throw new HttpError(400, `the check ${JSON.stringify(id)} does not have a TTL`)
    }
    if (isChange) await local.savedReports.written
    return {}
  }
  const reports = Object.entries(REPORTS).map(([word, status]): Routes => {
    return {
      [`PUT /v1/agent/check/${word}/*` as const]: ({ query }, id) =>
        report(id, status, query.get('note')),
    }
  })
  const guardOf =
    ({ caller }: Request): CheckGuard =>
    (checks) =>
      checkHosts && refuseFarChecks(checks, caller, checkHosts)
  const checkOf = ({ check, status = 'critical', output }: ShownCheck, of?: LocalService) => ({
    Node: host,
    CheckID: check.id,
    Name: check.name ?? `Service '${of?.definition.name}' check`,
    Status: status,
    Notes: check.notes ?? '',
    Output: output,
    Type: check.target.type,
    ServiceID: of?.definition.id ?? '',
    ServiceName: of?.definition.name ?? '',
  })
  /** Consul shows maintenance as a critical check, which tools find by its id. */
  const maintenanceCheck = (reason: string | undefined, of?: LocalService) => {
    if (reason === undefined) return []
    const id = of ? `_service_maintenance:${of.definition.id}` : '_node_maintenance'
    const name = `${of ? 'Service' : 'Node'} Maintenance Mode`
    const check = { id, name, notes: reason, target: { type: 'maintenance' } }
    return [checkOf({ check, status: 'critical', output: '' }, of)]
  }
  const hostChecks = () => [
    ...[...services.hostMonitors.values()].map((each) => checkOf(each)),
    ...maintenanceCheck(services.hostMaintenance),
  ]
  const checksOf = (service: LocalService) => [
    ...service.monitors.map((each) => checkOf(each, service)),
    ...maintenanceCheck(services.maintenanceOf(service), service),
  ]
  const healthOf = (service: LocalService) => ({
    AggregatedStatus: consulStatus(service.record ?? { status: 'critical' }),
    Service: serviceForm(service.definition, datacenter),
    Checks: [...checksOf(service), ...hostChecks()],
  })
  return {
    ...Object.assign({}, ...reports),
    // Client libraries call this route to see whether the agent is running.
    'GET /v1/status/leader': () => json(`${address}:8300`),
    'GET /v1/status/peers': () => json([`${address}:8300`]),
    'GET /v1/agent/self': () =>
      json({
        Config: { Datacenter: datacenter, NodeName: host, NodeID: host, Server: false },
        Member: { Name: host, Addr: address },
        Meta: labels,
      }),
    'GET /v1/agent/services': () => {
      const all = services.all().map(({ definition }) => serviceForm(definition, datacenter))
      return json(Object.fromEntries(all.map((form) => [form.ID, form])))
    },
    'GET /v1/agent/service/*': (_, id) =>
      json(serviceForm(requireService(id).definition, datacenter)),
    'GET /v1/agent/checks': () => {
      const all = [...hostChecks(), ...services.all().flatMap(checksOf)]
      return json(Object.fromEntries(all.map((form) => [form.CheckID, form])))
    },
    'GET /v1/agent/health/service/id/*': (request, id) => {
      const form = healthOf(requireService(id))
      return healthAnswer(request, form.AggregatedStatus, form)
    },
    'GET /v1/agent/health/service/name/*': (request, name) => {
      const all = services
        .all()
        .filter(({ definition }) => definition.name.toLowerCase() === name.toLowerCase())
        .map(healthOf)
      if (all.length === 0) throw new HttpError(404, `Unknown service ${JSON.stringify(name)}`)
      return healthAnswer(request, worstOf(all.map((each) => each.AggregatedStatus)), all)
    },
    'PUT /v1/agent/service/register': async (request) => {
      const replacesChecks = isSet(request, 'replace-existing-checks')
      await registered.add(jsonBody(request), guardOf(request), replacesChecks)
      return {}
    },
    'PUT /v1/agent/check/register': async (request) => {
      await registered.addCheck(jsonBody(request), guardOf(request))
      return {}
    },
    'PUT /v1/agent/check/deregister/*': async (_, id) => {
      await registered.removeCheck(id)
      return {}
    },
    'PUT /v1/agent/service/deregister/*': async (_, id) => {
      await registered.remove(requireService(id).definition.id)
      return {}
    },
    'PUT /v1/agent/service/maintenance/*': async (request, id) => {
      const reason = maintenanceOf(request)
      await registered.maintain(requireService(id).definition.id, reason)
      return {}
    },
    'PUT /v1/agent/maintenance': async (request) => {
      await registered.maintainHost(maintenanceOf(request))
      return {}
    },
    'PUT /v1/agent/check/update/*': (request, id) => {
      const { status, output } = fieldsOf(jsonBody(request), 'the body')
      const valid = Object.values(REPORTS).find((each) => each === status)
      if (valid !== undefined) return report(id, valid, output)
      throw new HttpError(400, 'Status must be passing, warning or critical')
    },
  }
}

/** @returns the reason for the maintenance; undefined if the request ends the maintenance. */
function maintenanceOf({ query }: Request): string | undefined {
  const [enable, reason] = [query.get('enable') ?? '', query.get('reason') ?? '']
  if (!/^(true|false)$/i.test(enable)) throw new HttpError(400, 'enable must be true or false')
  if (!isReason(reason)) throw new HttpError(400, 'the reason must be one short line of text')
  return /true/i.test(enable) ? reason : undefined
}

/** Puts the health into the HTTP status code, which is all that load balancers read. */
function healthAnswer({ query, headers }: Request, health: CheckStatus, value: unknown): Answer {
  const status = { passing: 200, warning: 429, critical: 503 }[health]
  const isText = query.get('format') === 'text' || /^text\/plain/.test(String(headers.accept))
  if (!isText) return json(value, {}, status)
  return { status, headers: { 'Content-Type': 'text/plain' }, body: health }
}
