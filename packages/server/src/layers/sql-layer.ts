import type { ClientCall, Layer, LayerHost, PeerCall } from '@cassiopeia/kv'
import type { SqlMethod } from '@cassiopeia/protocol'
import type { SqlService } from '../services/sql/sql-service'

/** SQL tables in keys, which the node queries in a view of its own. */
export function sqlLayer(host: LayerHost): Layer<SqlLoader> {
  const sql = new SqlLoader(host)
  const client = ({ method, params, deadlineMs, login }: ClientCall) =>
    sql.load().answer(method as SqlMethod, params, deadlineMs, login)
  const peer = ({ params, deadlineMs }: PeerCall) => sql.load().answerLane(params, deadlineMs)
  const writes = () => sql.service?.writesInFlight ?? 0
  return {
    service: sql,
    // A caller needs 'read' for each table that it reads, and 'update' for each row that it changes.
    // It sees only the tables that it may read. To plan or apply a schema, it needs 'update' for
    // the key sql/.schema.
    calls: [
      {
        methods: [
          'sql-query',
          'sql-subscribe',
          'sql-changes',
          'sql-schema',
          'sql-state',
          'sql-plan-schema',
        ],
        need: 'login',
        client,
      },
      { methods: ['sql-write', 'sql-apply-schema'], need: 'login', changesData: true, client },
      { methods: ['sql-unsubscribe'], need: 'login', isRateExempt: true, client },
      { methods: ['lane-sql'], need: 'peer', peer },
      { methods: ['lane-sql-write'], need: 'peer', isForwardedOnce: true, peer },
    ],
    onFormed() {
      if (host.node.settings.sql) sql.load().keepOpen()
    },
    stop: {
      // An SQL write waits for its view, which follows the cluster by a watch.
      needsWatches: () => writes() > 0,
      begin: () => sql.service?.endStreams(),
      requests: writes,
      close: () => sql.service?.close(),
    },
  }
}

/** Loads the code for SQL when it is first used, which on many nodes is never. */
export class SqlLoader {
  /** Undefined until `load` is called. */
  service: SqlService | undefined

  constructor(private readonly host: LayerHost) {}

  load(): SqlService {
    const { node, ports, calls } = this.host
    const loaded =
      require('../services/sql/sql-service') as typeof import('../services/sql/sql-service')
    this.service ??= new loaded.SqlService(node, ports, calls)
    return this.service
  }
}
