import { readSqliteBinary } from '@cassiopeia/env'
import { SqlEngine } from './engine'
import type { SqlOptions } from './options'
import type { SqlPorts, SqlStore } from './ports'

/** `SqlEngine` without its private members, which would make its type differ between packages. */
export type ViewEngine = Pick<SqlEngine, keyof SqlEngine>

export interface Sqlite {
  open(store: SqlStore, ports: SqlPorts, options: SqlOptions): ViewEngine
}

/** The argument of `client.sql.view`. Only programs that import it load SQLite. */
export const sqlite: Sqlite = {
  open: (store, ports, options) => new SqlEngine(store, readSqliteBinary(), ports, options),
}
