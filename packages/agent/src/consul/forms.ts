import type { Catalog } from '../catalog/catalog'
import type { Host, Service } from '../catalog/records'
import type { CheckStatus } from '../checks/check'
import type { Definition } from '../services/definition'

/** Converts service and host records to the JSON objects of Consul's API. Pure. */

/** Consul has no status 'draining' or 'maintenance', so these appear as 'critical'. */
export function consulStatus({ status }: Pick<Service, 'status'>): CheckStatus {
  return status === 'passing' || status === 'warning' ? status : 'critical'
}

/** Returns the service's host. A host without an agent has no record, so one is made up. */
export function hostOf(service: Service, catalog: Catalog): Host {
  return catalog.host(service.host) ?? { name: service.host, address: service.address, labels: {} }
}

export function nodeForm({ name, address, labels }: Host, datacenter: string) {
  return {
    ID: name,
    Node: name,
    Address: address,
    Datacenter: datacenter,
    TaggedAddresses: { lan: address, wan: address },
    Meta: labels,
  }
}

export function serviceForm(
  service: Omit<Service, 'host' | 'status'> & Pick<Definition, 'allowsTagOverride'>,
  datacenter: string,
) {
  const { weights, taggedAddresses } = service
  const tagged = Object.entries(taggedAddresses ?? {}).map(([tag, { address, port }]) => [
    tag,
    { Address: address, Port: port },
  ])
  return {
    ID: service.id,
    Service: service.name,
    Tags: service.tags,
    Address: service.address,
    Meta: service.meta,
    Port: service.port,
    ...(taggedAddresses && { TaggedAddresses: Object.fromEntries(tagged) }),
    Weights: { Passing: weights?.passing ?? 1, Warning: weights?.warning ?? 1 },
    EnableTagOverride: service.allowsTagOverride ?? false,
    Datacenter: datacenter,
  }
}

/** A service record has only one combined status, so each instance appears with a single check. */
export function checkForm(service: Service) {
  const isMaintained = service.status === 'maintenance'
  return {
    Node: service.host,
    CheckID: `${isMaintained ? '_service_maintenance' : 'service'}:${service.id}`,
    Name: isMaintained ? 'Service Maintenance Mode' : `Service '${service.name}' check`,
    Status: consulStatus(service),
    Notes: service.reason ?? '',
    Output: '',
    ServiceID: service.id,
    ServiceName: service.name,
    ServiceTags: service.tags,
  }
}

/** The id of the check that Consul gives each live agent. Here it stands for the agent's lease. */
export const AGENT_CHECK = 'serfHealth'

export function agentCheckForm(host: string) {
  const ofService = { ServiceID: '', ServiceName: '', ServiceTags: [] }
  const check = { CheckID: AGENT_CHECK, Name: 'Agent status', Status: 'passing' }
  return { Node: host, ...check, Notes: '', Output: '', ...ofService }
}

export function healthForm(service: Service, host: Host, datacenter: string) {
  return {
    Node: nodeForm(host, datacenter),
    Service: serviceForm(service, datacenter),
    Checks: [checkForm(service)],
  }
}

export function catalogForm(service: Service, host: Host, datacenter: string) {
  const { Meta, ...node } = nodeForm(host, datacenter)
  const { Weights, TaggedAddresses } = serviceForm(service, datacenter)
  return {
    ...node,
    NodeMeta: Meta,
    ServiceID: service.id,
    ServiceName: service.name,
    ServiceTags: service.tags,
    ServiceAddress: service.address,
    ServiceMeta: service.meta,
    ServicePort: service.port,
    ServiceTaggedAddresses: TaggedAddresses,
    ServiceWeights: Weights,
    ServiceEnableTagOverride: false,
  }
}
