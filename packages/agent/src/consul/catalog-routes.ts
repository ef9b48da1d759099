import type { Host, Service } from '../catalog/records'
import { Topic } from '../copies/indexes'
import { HttpError, isSet, json, type Request, type Routes } from '../http/exchange'
import { blocking, type ReadContext } from './blocking'
import {
  agentCheckForm,
  catalogForm,
  checkForm,
  consulStatus,
  healthForm,
  hostOf,
  nodeForm,
  serviceForm,
} from './forms'

const MEMBER_ALIVE = 1

/** Consul's routes for the services and hosts of one datacenter. */
export function catalogRoutes(reading: ReadContext): Routes {
  const { copies, datacenter } = reading
  const { catalog } = copies
  const read = (request: Request, topic: string, value: () => unknown) =>
    blocking(reading, request, { copy: copies.services, topic }, () => {
      copies.hosts.requireComplete()
      return json(value())
    })
  /** Selects instances in catalog order: Traefik 2 pairs the items of two answers by position. */
  const select = (request: Request, name: string): Service[] => {
    const wanted = request.query.getAll('tag').flatMap((tag) => tag.toLowerCase() || [])
    return catalog
      .all(name)
      .filter(({ tags }) => wanted.every((tag) => tags.some((each) => each.toLowerCase() === tag)))
      .filter((each) => hasLabels(request, hostOf(each, catalog)))
      .sort(nearestFirst(request, ({ host }) => host))
  }
  /** The agent measures no distances, so `near=HOST` only moves the items of HOST to the front. */
  const nearestFirst = <T>({ query }: Request, hostName: (item: T) => string) => {
    const near = query.get('near') === '_agent' ? reading.host : query.get('near')
    return (a: T, b: T) => Number(hostName(b) === near) - Number(hostName(a) === near)
  }
  const readHost = (
    request: Request,
    name: string,
    form: (host: Host, all: Service[]) => unknown,
  ) =>
    read(request, Topic.health, () => {
      const all = catalog.names().flatMap((each) => catalog.all(each))
      const own = all.filter(({ host }) => host === name)
      const host = catalog.host(name) ?? (own[0] && hostOf(own[0], catalog))
      return host === undefined ? form({ name, address: '', labels: {} }, []) : form(host, own)
    })
  const hostWith = (host: Host, Services: unknown) =>
    host.address === '' ? null : { Node: nodeForm(host, datacenter), Services }
  return {
    'GET /v1/catalog/services': (request) =>
      read(request, Topic.names, () => {
        const lists = catalog.names().map((name) => [name, select(request, name)] as const)
        const listed = lists.filter(([, instances]) => instances.length > 0)
        return Object.fromEntries(listed.map(([name, instances]) => [name, tagsOf(instances)]))
      }),
    'GET /v1/catalog/service/*': (request, name) =>
      read(request, Topic.service(name), () =>
        select(request, name).map((each) => catalogForm(each, hostOf(each, catalog), datacenter)),
      ),
    'GET /v1/catalog/nodes': (request) =>
      read(request, Topic.hosts, () =>
        catalog
          .hosts()
          .filter((host) => hasLabels(request, host))
          .sort(nearestFirst(request, ({ name }) => name))
          .map((host) => nodeForm(host, datacenter)),
      ),
    'GET /v1/catalog/node/*': (request, name) =>
      readHost(request, name, (host, all) =>
        hostWith(host, Object.fromEntries(all.map((s) => [s.id, serviceForm(s, datacenter)]))),
      ),
    'GET /v1/catalog/node-services/*': (request, name) =>
      readHost(request, name, (host, all) =>
        hostWith(
          host,
          all.map((each) => serviceForm(each, datacenter)),
        ),
      ),
    'GET /v1/health/node/*': (request, name) =>
      readHost(request, name, (_, all) => [
        ...(catalog.host(name) ? [agentCheckForm(name)] : []),
        ...all.map(checkForm),
      ]),
    'GET /v1/agent/members': (request) =>
      read(request, Topic.hosts, () =>
        catalog.hosts().map(({ name, address }) => {
          const Tags = { role: 'node', dc: datacenter }
          return { Name: name, Addr: address, Port: 0, Tags, Status: MEMBER_ALIVE }
        }),
      ),
    'GET /v1/health/service/*': (request, name) =>
      read(request, Topic.service(name), () => {
        const takesAll = !isSet(request, 'passing')
        return select(request, name)
          .filter(({ status }) => takesAll || status === 'passing')
          .map((each) => healthForm(each, hostOf(each, catalog), datacenter))
      }),
    'GET /v1/health/checks/*': (request, name) =>
      read(request, Topic.service(name), () => select(request, name).map(checkForm)),
    'GET /v1/health/state/*': (request, state) => {
      if (!['any', 'passing', 'warning', 'critical'].includes(state)) {
        throw new HttpError(400, 'the state must be any, passing, warning or critical')
      }
      return read(request, Topic.health, () =>
        catalog
          .names()
          .flatMap((name) => select(request, name))
          .filter((each) => state === 'any' || consulStatus(each) === state)
          .map(checkForm),
      )
    },
  }
}

function tagsOf(instances: readonly Service[]): string[] {
  return [...new Set(instances.flatMap(({ tags }) => tags))].sort()
}

function hasLabels({ query }: Request, { labels }: Host): boolean {
  return query.getAll('node-meta').every((pair) => {
    const [name = '', value = ''] = pair.split(/:(.*)/s)
    return labels[name] === value
  })
}
