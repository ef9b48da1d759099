import { HeldConnection, type Layer, type LayerHost } from '@cassiopeia/kv'
import { CqlLoader } from '../cql/cql-loader'
import type { TableLoader } from '../table-loader'

/** CQL statements, from Cassandra's drivers and from the SDK. The first one loads the code. */
export function cqlLayer({ gate }: LayerHost, tables: TableLoader): Layer<CqlLoader> {
  const cql = new CqlLoader(tables)
  return {
    service: cql,
    // These need the same grants as the statements of a driver. A watch needs 'read-table'.
    calls: [
      {
        methods: ['cql-read'],
        need: 'login',
        isGated: true,
        answersPage: true,
        client: ({ params, deadlineMs, login }) =>
          cql.loadSdkCalls().run(params, true, deadlineMs, login),
      },
      {
        methods: ['cql-write'],
        need: 'login',
        isGated: true,
        changesData: true,
        client: ({ params, deadlineMs, login }) =>
          cql.loadSdkCalls().run(params, false, deadlineMs, login),
      },
      {
        methods: ['cql-watch'],
        need: 'login',
        client: ({ params, login }) => cql.loadSdkCalls().watch(params, login),
      },
    ],
    provides: {
      cql(connection, refusal) {
        const gateway = cql.load()
        const adopt = () => gateway.adopt(connection, refusal)
        return gate.isOpen ? adopt() : new HeldConnection(connection, gate, adopt)
      },
    },
    clients: () => cql.connections,
    onWatchHurry: (params) => cql.sdkCalls?.keep(params),
    onWatchEnd: (login, id) => cql.sdkCalls?.endWatches(login, id),
    // Drivers get the event DOWN. Then each connection is closed while its driver is silent.
    stop: {
      announce: () => cql.gateway?.announceStop(),
      endSessions: (silenceMs, isLate) => cql.gateway?.endSessions(silenceMs, isLate),
      sessions: () => cql.connections,
      requests: () => cql.gateway?.statements ?? 0,
    },
  }
}
