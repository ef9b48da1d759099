import type { Ports } from '@cassiopeia/env'
import { FeatureLevel, FIRST_LOCAL_PARTITION } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { LocalReplica } from '../../../replication/replica/local-replica'
import type { Catalogue } from './catalogue'
import { walk } from './walk'

/** Spares a node without indexes their code at its start. */
export class CatalogueLoader {
  private catalogue: Catalogue | undefined

  constructor(
    private readonly store: CellStore,
    private readonly local: LocalReplica,
    private readonly ports: Ports,
  ) {}

  /** Reads the stored catalogue, if there is one. The node must accept no cell before. */
  async open(): Promise<void> {
    if (this.store.featureLevel < FeatureLevel.indexes) return
    let isEmpty = true
    const note = () => {
      isEmpty = false
      return false
    }
    await walk(this.store, { partition: FIRST_LOCAL_PARTITION }, note).catch(note)
    if (!isEmpty) await this.load().read()
  }

  load(): Catalogue {
    const loaded = require('./catalogue') as typeof import('./catalogue')
    this.catalogue ??= new loaded.Catalogue(this.store, this.ports)
    this.local.postings = this.catalogue.writer
    return this.catalogue
  }
}
