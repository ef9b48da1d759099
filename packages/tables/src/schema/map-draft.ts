import {
  encodeSchema,
  invalid,
  SCHEMA_BYTES_MAX,
  type StoredSchema,
  storedSchemaOf,
} from '@cassiopeia/cql'
import { applyChange } from '@cassiopeia/kv'
import type { ClusterMap, Keyspace, MapChange } from '@cassiopeia/protocol'

/**
 * The cluster map during one change of the schema. All steps are proposed together, so a refusal
 * in a later step also takes back the purge of an earlier step.
 */
export class MapDraft {
  /** The map with the steps so far. It keeps its epoch, and its `cqlSchema` is not updated. */
  map: ClusterMap
  schema: StoredSchema
  readonly warnings: string[] = []
  readonly warn = (message: string): void => void this.warnings.push(message)
  private steps: Omit<MapChange, 'epoch'> = {}
  readonly originalSchema: StoredSchema

  constructor(readonly original: ClusterMap) {
    this.map = original
    this.originalSchema = storedSchemaOf(original)
    this.schema = this.originalSchema
  }

  /** @param step May change keyspaces and the target placement, but no rows. */
  apply(step: MapChange | undefined): void {
    if (step === undefined) return
    this.steps = { ...this.steps, ...step }
    this.map = { ...applyChange(this.map, step, true), epoch: this.original.epoch }
  }

  /**
   * Purges the keyspace that `DROP KEYSPACE` has dropped first. A keyspace that an operator has
   * dropped is never purged here. @returns false if there is none.
   */
  purgeOldest(isWanted: (keyspace: Keyspace) => boolean = () => true): boolean {
    const { epoch, keyspaces = [] } = this.map
    const [oldest] = keyspaces
      .filter((each) => each.isDropped && each.cqlDropEpoch !== undefined && isWanted(each))
      .sort((a, b) => a.cqlDropEpoch! - b.cqlDropEpoch!)
    if (oldest === undefined) return false
    this.apply({ epoch, keyspaces: keyspaces.filter((each) => each !== oldest) })
    const kept = this.schema.keyspaces.filter(({ id }) => id !== oldest.id)
    this.schema = { ...this.schema, keyspaces: kept }
    return true
  }

  /**
   * The size without the tables that restores fill. Else a half-full schema could not be restored.
   */
  private get lastingBytes(): number {
    const keyspaces = this.schema.keyspaces.map((keyspace) => ({
      ...keyspace,
      tables: keyspace.tables.map((table) => ({ ...table, filling: undefined })),
    }))
    return encodeSchema(keyspaces).length
  }

  /**
   * @param bytesMax The size that the schema may have after the change.
   * @returns the steps as one change, and the schema's new content; undefined if nothing changes.
   */
  finish(bytesMax: number): { steps: Omit<MapChange, 'epoch'>; content: Buffer } | undefined {
    if (this.map === this.original && this.schema === this.originalSchema) return undefined
    for (;;) {
      const content = encodeSchema(this.schema.keyspaces)
      const fits = content.length <= bytesMax || this.lastingBytes <= bytesMax
      if (fits) return { steps: this.steps, content }
      if (this.purgeOldest(({ id }) => this.schema.keyspaces.some((each) => each.id === id)))
        continue
      throw invalid(
        `The schema of all keyspaces would take more than ${SCHEMA_BYTES_MAX / 1024} KiB. Drop ` +
          'tables, or purge dropped keyspaces: cassio keyspace NAME --purge',
      )
    }
  }
}
