/**
 * What runs on hosts without data: services with their checks, and the agent.
 *
 * - `catalog/` has the records of services and hosts, and the catalog that a mirror of them gives.
 */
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
