import type { Layer, LayerHost } from '@cassiopeia/kv'
import type { RespGateway } from '@cassiopeia/redis'
import type { CqlLoader } from '@cassiopeia/tables'
import { HttpGateway } from '../protocols/http/http-gateway'
import type { SqlLoader } from './sql-layer'

/** HTTP/1.1 and HTTP/2, which also offer what the other layers serve. */
export function httpLayer(
  { health, node, ports, gate }: LayerHost,
  { redis, cql, sql }: { redis: RespGateway; cql: CqlLoader; sql: SqlLoader },
): Layer<HttpGateway> {
  const http = new HttpGateway(health, node, ports.clock, () => sql.load(), gate, redis, cql)
  return {
    service: http,
    provides: {
      http: (connection, isHttp2, askAdmission) =>
        isHttp2 ? http.adoptHttp2(connection, askAdmission) : http.adopt(connection, askAdmission),
    },
    clients: () => http.clients,
    // The next answer on each connection has `Connection: close`.
    stop: {
      onNotListening: () => http.endStreams(),
      sessions: () => http.size,
      requests: () => http.exchanges,
    },
  }
}
