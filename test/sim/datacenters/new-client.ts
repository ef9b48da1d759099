import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { type PlannedSites, RUN_KEYSPACE } from './layout'

/** A client in a datacenter. If the run has a keyspace, all its calls on keys go there. */
export function newClient(
  options: ClientOptions,
  sites: PlannedSites | undefined,
  datacenter: string | undefined,
): CassioClient {
  return new CassioClient({ ...options, datacenter, keyspace: sites?.keyspace && RUN_KEYSPACE })
}
