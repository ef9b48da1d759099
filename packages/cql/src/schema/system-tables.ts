/** The system tables that drivers and cqlsh read, with the columns of Cassandra 5.0. */
// biome-ignore lint/style/noRestrictedImports: a hash reaches nothing outside.
import { createHash } from 'node:crypto'
import { invariant } from '@cassiopeia/protocol'
import { parseStatement } from '../syntax'
import { buildTable, byName } from './build-table'
import { createTable } from './create-table'
import { KeyspaceDraft } from './keyspace-draft'
import { STRATEGY_PACKAGE } from './keyspace-options'
import type { SchemaKeyspace } from './model'
import { NUMBER_MAX } from './stored'

const TEXT_MAP = 'frozen<map<text, text>>'
const TEXT_LIST = 'frozen<list<text>>'

const COLUMNS = `columns (keyspace_name text, table_name text, column_name text,
  clustering_order text, column_name_bytes blob, kind text, position int, type text,
  PRIMARY KEY (keyspace_name, table_name, column_name))`

const OPTION_COLUMNS = `additional_write_policy text, bloom_filter_fp_chance double,
  caching ${TEXT_MAP}, cdc boolean, comment text, compaction ${TEXT_MAP}, compression ${TEXT_MAP},
  crc_check_chance double, dclocal_read_repair_chance double, default_time_to_live int,
  extensions frozen<map<text, blob>>, gc_grace_seconds int, id uuid, max_index_interval int,
  memtable_flush_period_in_ms int, min_index_interval int, read_repair text,
  read_repair_chance double, speculative_retry text, allow_auto_snapshot boolean,
  incremental_backups boolean, memtable text`

const NODE_COLUMNS = `data_center text, host_id uuid, rack text, release_version text,
  schema_version uuid, tokens set<text>`

const ESTIMATE_COLUMNS = `keyspace_name text, table_name text, range_start text, range_end text,
  mean_partition_size bigint, partitions_count bigint`

const DEFINITIONS: Readonly<Record<string, readonly string[]>> = {
  system: [
    `"IndexInfo" (table_name text, index_name text, value blob,
      PRIMARY KEY (table_name, index_name))`,
    `built_views (keyspace_name text, view_name text, status_replicated boolean,
      PRIMARY KEY (keyspace_name, view_name))`,
    `local (key text PRIMARY KEY, ${NODE_COLUMNS}, bootstrapped text, broadcast_address inet,
      broadcast_port int, cluster_name text, cql_version text, gossip_generation int,
      listen_address inet, listen_port int, native_protocol_version text, partitioner text,
      rpc_address inet, rpc_port int, truncated_at map<uuid, blob>)`,
    `peers (peer inet PRIMARY KEY, ${NODE_COLUMNS}, preferred_ip inet, rpc_address inet)`,
    `peers_v2 (peer inet, peer_port int, ${NODE_COLUMNS}, native_address inet, native_port int,
      preferred_ip inet, preferred_port int, PRIMARY KEY (peer, peer_port))`,
    `size_estimates (${ESTIMATE_COLUMNS},
      PRIMARY KEY (keyspace_name, table_name, range_start, range_end))`,
    `table_estimates (${ESTIMATE_COLUMNS}, range_type text,
      PRIMARY KEY (keyspace_name, table_name, range_type, range_start, range_end))`,
  ],
  system_auth: [
    'role_members (role text, member text, PRIMARY KEY (role, member))',
    `role_permissions (role text, resource text, permissions set<text>,
      PRIMARY KEY (role, resource))`,
    `roles (role text PRIMARY KEY, can_login boolean, is_superuser boolean, member_of set<text>,
      salted_hash text)`,
  ],
  system_schema: [
    `aggregates (keyspace_name text, aggregate_name text, argument_types ${TEXT_LIST},
      final_func text, initcond text, return_type text, state_func text, state_type text,
      PRIMARY KEY (keyspace_name, aggregate_name, argument_types))`,
    `column_masks (keyspace_name text, table_name text, column_name text,
      function_argument_nulls frozen<list<boolean>>, function_argument_types ${TEXT_LIST},
      function_argument_values ${TEXT_LIST}, function_keyspace text, function_name text,
      PRIMARY KEY (keyspace_name, table_name, column_name))`,
    COLUMNS,
    `dropped_columns (keyspace_name text, table_name text, column_name text,
      dropped_time timestamp, kind text, type text,
      PRIMARY KEY (keyspace_name, table_name, column_name))`,
    `functions (keyspace_name text, function_name text, argument_types ${TEXT_LIST},
      argument_names ${TEXT_LIST}, body text, called_on_null_input boolean, language text,
      return_type text, PRIMARY KEY (keyspace_name, function_name, argument_types))`,
    `indexes (keyspace_name text, table_name text, index_name text, kind text,
      options ${TEXT_MAP}, PRIMARY KEY (keyspace_name, table_name, index_name))`,
    `keyspaces (keyspace_name text PRIMARY KEY, durable_writes boolean, replication ${TEXT_MAP})`,
    `tables (keyspace_name text, table_name text, ${OPTION_COLUMNS}, flags frozen<set<text>>,
      PRIMARY KEY (keyspace_name, table_name))`,
    `triggers (keyspace_name text, table_name text, trigger_name text, options ${TEXT_MAP},
      PRIMARY KEY (keyspace_name, table_name, trigger_name))`,
    `types (keyspace_name text, type_name text, field_names ${TEXT_LIST},
      field_types ${TEXT_LIST}, PRIMARY KEY (keyspace_name, type_name))`,
    `views (keyspace_name text, view_name text, ${OPTION_COLUMNS}, base_table_id uuid,
      base_table_name text, include_all_columns boolean, where_clause text,
      PRIMARY KEY (keyspace_name, view_name))`,
  ],
  system_virtual_schema: [
    COLUMNS,
    'keyspaces (keyspace_name text PRIMARY KEY)',
    `tables (keyspace_name text, table_name text, comment text,
      PRIMARY KEY (keyspace_name, table_name))`,
  ],
}

export function systemKeyspaces(): SchemaKeyspace[] {
  // System tables have no cells. Their numbers only have to differ from all that users get.
  let lastNumber = NUMBER_MAX
  const nextNumber = () => ++lastNumber
  return Object.entries(DEFINITIONS).map(([name, definitions]) => {
    const draft = new KeyspaceDraft({ lastNumber: 0, keyspaces: [] }, 0, name)
    for (const definition of definitions) {
      const { statement } = parseStatement(`CREATE TABLE ${definition}`)
      invariant(statement.kind === 'createTable', 'a system table is defined by CREATE TABLE')
      const hash = createHash('sha256').update(`${name}.${statement.name.name}`)
      const tableId = hash.digest('hex').slice(0, 32)
      createTable(draft, statement, { tableId, keyspaceIds: new Map() })
    }
    const tables = [...draft.keyspace.tables].sort(byName).map((table) => {
      const columns = table.columns.map((column) => ({ ...column, number: nextNumber() }))
      return buildTable({ ...table, number: nextNumber(), columns }, 0, draft.types, Infinity)
    })
    return {
      name,
      id: 0,
      kind: name === 'system_virtual_schema' ? 'virtual' : 'system',
      replication: [['class', `${STRATEGY_PACKAGE}LocalStrategy`]],
      isDurable: true,
      tables: new Map(tables.map((table) => [table.name, table])),
      views: new Map(),
      types: new Map(),
    }
  })
}
