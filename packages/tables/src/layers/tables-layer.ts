import {
  everySecond,
  type Layer,
  type LayerHost,
  type PeerCall,
  unknownMethod,
} from '@cassiopeia/kv'
import { TableLoader } from '../table-loader'
import type { CatalogueLoader } from './catalogue-loader'

/** The schema, rows and indexes of CQL tables. Their code is loaded when it is first needed. */
export function tablesLayer(host: LayerHost, catalogue: CatalogueLoader): Layer<TableLoader> {
  const tables = new TableLoader({ ...host, catalogue })
  const peer = ({ from, method, params, deadlineMs }: PeerCall) =>
    tables.load().answerPeer(from, method, params, deadlineMs) ?? unknownMethod(method)
  return {
    service: tables,
    calls: [
      {
        methods: ['cql-tables'],
        // This shows only the tables for which the caller has a grant.
        need: 'login',
        client({ login }) {
          const { epoch, cqlSchema } = host.membership.view!.map
          return {
            epoch,
            tables: cqlSchema === undefined ? [] : tables.load().restores.list(login),
          }
        },
      },
      {
        methods: ['restore-tables'],
        // This also needs the grants 'schema' and 'write-table' for each table.
        need: 'write-all',
        client: ({ params, deadlineMs, login }) =>
          tables.load().restores.answer(params, deadlineMs, login),
      },
      { methods: ['table-condition'], need: 'peer', isForwardedOnce: true, peer },
      {
        methods: [
          'table-batches',
          'table-pile',
          'table-candidates',
          'table-sizes',
          'table-index-states',
        ],
        need: 'peer',
        peer,
      },
    ],
    provides: {
      decideSchema: (call, propose) => tables.load().schema.decide(call, propose),
      tableTtls: () => tables.load().schema.current.tables,
      tableFindings: (nowMs) => tables.service?.findings(nowMs) ?? [],
      indexStatuses: () => tables.service?.indexReports.ofCluster(),
    },
    jobs: [everySecond((nowMs) => tables.service?.tick(nowMs))],
    setView: (view) => tables.setView(view),
    stop: { close: () => tables.close() },
  }
}
