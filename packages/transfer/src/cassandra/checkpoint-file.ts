import { mkdir } from 'node:fs/promises'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { sha256Hex } from '@cassiopeia/protocol'
import { loadJson, removeFile, saveJson } from '../common/output-file'
import type { ImportPlan } from './plan-import'
import type { CassandraCheckpoint } from './run-import'

/**
 * Keeps the checkpoint of an import in `~/.cassio_import`. It has tokens and counts, but no
 * address, password or row. An import finds it through any node of the source, if it copies the
 * same columns into the same keyspace.
 */
export class CassandraCheckpointFile {
  /** Why the last save has failed. The import goes on without a checkpoint. */
  failure: Error | undefined
  private readonly name: string

  constructor(
    { source, keyspace, into, tables }: ImportPlan,
    clusterId: string,
    private readonly home: string | undefined,
  ) {
    const columns = tables.map(({ table }) => [table.name, table.columns.map(({ name }) => name)])
    const terms = JSON.stringify([source.name, clusterId, into, columns])
    this.name = `${keyspace}-${sha256Hex(terms).slice(0, 16)}.json`
  }

  /** Ignores the checkpoint of tables that have been dropped since, with their copied rows. */
  async load(tableIds: string): Promise<CassandraCheckpoint | undefined> {
    const checkpoint = (await loadJson(this.path())) as CassandraCheckpoint | undefined
    return checkpoint?.version === 1 && checkpoint.tableIds === tableIds ? checkpoint : undefined
  }

  async save(checkpoint: CassandraCheckpoint): Promise<void> {
    try {
      await mkdir(dirname(this.path()), { recursive: true, mode: 0o700 })
      await saveJson(this.path(), checkpoint)
      this.failure = undefined
    } catch (error) {
      this.failure = error as Error
    }
  }

  async remove(): Promise<void> {
    try {
      await removeFile(this.path())
    } catch {
      // Without a writable home directory, there is no checkpoint to remove.
    }
  }

  private path(): string {
    return join(this.home || homedir(), '.cassio_import', this.name)
  }
}
