/**
 * The agent runs on each application host. It registers the host's services, and answers the host's
 * programs as Consul would, from mirrors (local copies of key prefixes that stay current).
 *
 * - `catalog/` defines the records of services and hosts, and groups them by name.
 * - `checks/` runs health checks, and turns their results into a status.
 * - `http/` serves HTTP, and refuses requests that come from web pages.
 * - `services/` registers the services of this process, with their keys under a lease.
 * - `copies/` has the agent's mirrors, their Consul indexes, and the routes that read keys.
 * - `locks/` implements Consul's sessions and locks.
 * - `consul/` and `dns/` implement Consul's HTTP API and DNS interface.
 * - `render/` writes configuration files from templates, and keeps them current.
 * - `agent/` puts these together.
 */

export { Agent, type AgentOptions, type AgentPorts } from './agent/agent'
export type { RenderedFile } from './agent/files'
export { type AgentStatus, isUpToDate } from './agent/status'
export { withUnitAdvice } from './agent/unit-advice'
export { Catalog, type CatalogChange } from './catalog/catalog'
export { type FollowOptions, followCatalog, scanCatalog } from './catalog/follow'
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
  serviceNameIn,
} from './catalog/records'
export { preview } from './render/preview'
export { type FileStatus, type RenderEvent, Renderer } from './render/renderer'
export { FILE_FIELDS, type FileSettings, readFileSettings } from './render/settings'
export { Template } from './render/template'
export { type Definition, type HostIdentity, readDefinition } from './services/definition'
export { setMaintenance } from './services/maintenance'
export { Registration } from './services/registration'
