import type { TableLoader } from '../table-loader'
import type { CqlGateway } from './cql-gateway'
import type { SdkCalls } from './sdk-calls'

/** Loads the code for CQL's statements when the first client needs it. */
export class CqlLoader {
  /** Undefined until `load` is called. */
  gateway: CqlGateway | undefined
  /** Undefined until `loadSdkCalls` is called. */
  sdkCalls: SdkCalls | undefined

  constructor(readonly tables: TableLoader) {}

  get connections(): number {
    return this.gateway?.connections.size ?? 0
  }

  loadSdkCalls(): SdkCalls {
    const loaded = require('./sdk-calls') as typeof import('./sdk-calls')
    this.sdkCalls ??= new loaded.SdkCalls(this.load())
    return this.sdkCalls
  }

  load(): CqlGateway {
    const loaded = require('./cql-gateway') as typeof import('./cql-gateway')
    this.gateway ??= new loaded.CqlGateway(this.tables.load())
    return this.gateway
  }
}
