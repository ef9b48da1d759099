import type { Ports } from '@cassiopeia/env'
import type { LocalReplica } from '@cassiopeia/kv'
import { FIRST_LOCAL_PARTITION } from '@cassiopeia/protocol'
import type { CellStore, RangeSink } from '@cassiopeia/storage'
import type { Catalogue } from '../indexes/catalogue'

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
    const isEmpty = await new Promise<boolean>((resolve) => {
      const sink: RangeSink = {
        onRange: (_, page) => resolve(page.isComplete && page.count === 0),
        onRangeFailed: () => resolve(false),
      }
      this.store.readRange({ partition: FIRST_LOCAL_PARTITION, cellsMax: 1, bytesMax: 1 }, sink, 0)
    })
    if (!isEmpty) await this.load().read()
  }

  load(): Catalogue {
    const loaded = require('../indexes/catalogue') as typeof import('../indexes/catalogue')
    this.catalogue ??= new loaded.Catalogue(this.store, this.ports)
    this.local.postings = this.catalogue.writer
    return this.catalogue
  }
}
