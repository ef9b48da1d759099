/**
 * What runs on hosts without data: services with their checks, and the agent.
 *
 * - `catalog/` has the records of services and hosts, and the catalog that a mirror of them gives.
 * - `checks/` runs health checks, and turns their results into a status.
 * - `http/` serves HTTP, and refuses web pages.
 * - `services/` has the services of this process, and keeps their keys under a lease.
 * - `copies/` has the agent's mirrors, their indexes, and the routes that read keys.
 * - `consul/` and `dns/` answer as Consul does.
 * - `agent/` puts these together.
 */

export { Agent, type AgentOptions, type AgentPorts } from './agent/agent'
export type { AgentStatus } from './agent/status'
export { Catalog, type CatalogChange } from './catalog/catalog'
export { type FollowOptions, followCatalog } from './catalog/follow'
export {
  HOSTS_PREFIX,
  type Host,
  hostKey,
  isHealthy,
  isHostName,
  isServiceName,
  SERVICES_PREFIX,
  type Service,
  type Status,
  serviceKey,
} from './catalog/records'
export { type Definition, type Place, readDefinition } from './services/definition'
export { setMaintenance } from './services/maintenance'
export { Registration } from './services/registration'
