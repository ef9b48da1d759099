import type { ClusterMap } from '@cassiopeia/protocol'
import type { KeyspaceService, KeyspaceServiceParts } from './keyspace-service'

/** Loads the code for keyspaces when it is first needed, which in many clusters is never. */
export class KeyspaceLoader {
  /** Undefined until `load` is called. */
  service: KeyspaceService | undefined

  constructor(private readonly parts: KeyspaceServiceParts) {}

  /** Call it before any other part of the node uses the map. */
  setMap(map: ClusterMap): void {
    if ((map.keyspacesCreated ?? 0) > 0) this.load().setMap(map)
  }

  load(): KeyspaceService {
    const loaded = require('./keyspace-service') as typeof import('./keyspace-service')
    this.service ??= new loaded.KeyspaceService(this.parts)
    return this.service
  }
}
