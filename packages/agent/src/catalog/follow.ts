import type { CassioClient, Mirror } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import { Catalog, type CatalogChange } from './catalog'

export interface FollowOptions {
  /** Called once, when the catalog has all records of the mirror. */
  readonly onReady?: (() => void) | undefined
  /** Called with each change, also before `onReady`. A promise that it returns is awaited. */
  readonly onChange?: ((change: CatalogChange) => unknown) | undefined
  /** Called for each key that is written or deleted, valid or not. */
  readonly onKey?: ((key: string, exists: boolean) => void) | undefined
  readonly logger?: Pick<Logger, 'warn'> | undefined
}

/**
 * Keeps a catalog equal to a mirror of `services/` or `hosts/`, until the mirror is closed.
 * @throws the error with which the mirror has failed.
 */
export async function followCatalog(
  mirror: Pick<Mirror, 'changes'>,
  catalog: Catalog,
  { onReady, onChange, onKey, logger }: FollowOptions = {},
): Promise<void> {
  for await (const event of mirror.changes()) {
    if (event.type === 'ready') {
      onReady?.()
      continue
    }
    const { key } = event
    const change = catalog.apply(key, event.type === 'set' ? (event.value ?? null) : undefined)
    const reason = catalog.invalid.get(key)
    if (reason !== undefined) logger?.warn('ignored a record that is not valid', { key, reason })
    onKey?.(key, event.type === 'set')
    if (change !== undefined) await onChange?.(change)
  }
}

/** Reads the records under a prefix of `services/` or `hosts/` once, without following them. */
export async function scanCatalog(client: CassioClient, prefix: string): Promise<Catalog> {
  const catalog = new Catalog()
  for await (const { key, value } of client.scan({ prefix, keyEncoding: 'buffer' })) {
    catalog.apply(key.toString(), value ?? null)
  }
  return catalog
}
