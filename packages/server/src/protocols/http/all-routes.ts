import type { NodeContext } from '@cassiopeia/kv'
import type { RespGateway } from '@cassiopeia/redis'
import type { CqlLoader } from '@cassiopeia/tables'
import type { SqlService } from '../../services/sql/sql-service'
import { type Route, route } from './exchange/route'
import { HttpServices } from './exchange/services'
import { fileRoutes } from './files/file-routes'
import { describeApi } from './open-api'
import { batchRoutes } from './routes/batch-routes'
import { browseRoutes } from './routes/browse-routes'
import { clusterRoutes } from './routes/cluster-routes'
import { consoleRoutes } from './routes/console-routes'
import { counterRoutes } from './routes/counter-routes'
import { itemChangeRoutes } from './routes/item-change-routes'
import { itemRoutes } from './routes/item-routes'
import { keyRoutes } from './routes/key-routes'
import { keyspaceRoutes } from './routes/keyspace-routes'
import { leaseRoutes } from './routes/lease-routes'
import { listRoutes } from './routes/list-routes'
import { sessionRoutes } from './routes/session-routes'
import { sqlRoutes } from './routes/sql-routes'
import { tableRoutes } from './routes/table-routes'
import { trafficRoutes } from './routes/traffic-routes'
import { tokenRoutes, userRoutes } from './routes/user-routes'
import { watchRoutes } from './routes/watch-routes'

/** All routes except those for health checks. */
export function allRoutes(
  node: NodeContext,
  sql: () => SqlService,
  redis: RespGateway,
  cql: CqlLoader,
): readonly Route[] {
  const services = new HttpServices(node)
  // All answers share one copy of the OpenAPI text, as anonymous callers may leave many unread.
  let description: Buffer | undefined
  const routes: Route[] = [
    ...keyRoutes(services),
    ...itemRoutes(services, redis),
    ...itemChangeRoutes(services, redis),
    ...counterRoutes(services),
    ...listRoutes(services),
    ...browseRoutes(services),
    ...leaseRoutes(services),
    ...batchRoutes(services),
    ...clusterRoutes(services),
    ...keyspaceRoutes(services),
    ...fileRoutes(services),
    ...sessionRoutes(services),
    ...userRoutes(services),
    ...tokenRoutes(services),
    ...watchRoutes(services, cql),
    ...sqlRoutes(services, sql),
    ...tableRoutes(services, cql),
    ...consoleRoutes(),
    ...trafficRoutes(services),
    route({
      method: 'GET',
      path: '/v1/openapi.json',
      summary: 'Returns this description',
      parameters: {},
      answers: {
        200: { doc: 'OpenAPI 3.1.', content: { 'application/json': { type: 'object' } } },
      },
      run(exchange) {
        description ??= Buffer.from(`${JSON.stringify(describeApi(routes))}\n`)
        exchange.send(200, { 'Content-Type': 'application/json' }, description)
      },
    }),
  ]
  return routes
}
