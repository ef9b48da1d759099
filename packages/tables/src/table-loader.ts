import type { ClusterView } from '@cassiopeia/kv'
import type { TableService, TableServiceParts } from './table-service'

/**
 * Loads the code for CQL tables when it is first needed, which in many clusters is never: at the
 * first CQL connection, at a peer's call about tables, or once the cluster map has a CQL schema.
 */
export class TableLoader {
  /** Undefined until `load` is called. */
  service: TableService | undefined
  private view: ClusterView | undefined
  private isClosed = false

  constructor(private readonly parts: TableServiceParts) {}

  /** Call it after replication has the view. */
  setView(view: ClusterView): void {
    this.view = view
    if (this.isClosed) return
    if (this.service !== undefined) this.service.setView(view)
    else if (view.map.cqlSchema !== undefined) this.load()
  }

  /** Once the node stops, a service that is loaded only now is closed immediately. */
  load(): TableService {
    if (this.service !== undefined) return this.service
    const loaded = require('./table-service') as typeof import('./table-service')
    this.service = new loaded.TableService(this.parts)
    if (this.isClosed) void this.service.close()
    else if (this.view !== undefined) this.service.setView(this.view)
    return this.service
  }

  close(): Promise<void> | undefined {
    this.isClosed = true
    return this.service?.close()
  }
}
