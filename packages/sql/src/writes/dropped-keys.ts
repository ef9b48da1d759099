import { CassioError, cellKey, invalid, type SqlAccess, unpackCells } from '@cassiopeia/protocol'
import { SCHEMA_KEY } from '../rows'
import type { Schema } from '../schema/schema'
import { claimedOf } from '../unique/own-keys'
import { readSchema, type ViewOwner } from '../view/view'

type Owner = Pick<ViewOwner, 'store' | 'limits' | 'openDatabase'>

const DELETES_PER_COMMIT = 256

/**
 * Deletes the keys of a dropped table or UNIQUE. Ignores the request's deadline.
 *
 * Each commit checks that the schema is unchanged. Another schema change may meanwhile declare the
 * same table or UNIQUE again, and the keys could then belong to new writes.
 *
 * @param dropped The name of the table or UNIQUE, for error messages.
 */
export async function deleteDropped(
  owner: Owner,
  prefix: string,
  dropped: string,
  access: SqlAccess | undefined,
): Promise<void> {
  const { store, limits } = owner
  const key = Buffer.from(SCHEMA_KEY)
  let advice = `Delete the keys that begin with ${prefix}.`
  const readCondition = async () => {
    const { stamp, value } = await store.read(key, limits.timeoutMs)
    if (!usesPrefix(readSchema(value, owner), prefix)) {
      return [{ key, stamp, isThere: value !== undefined }]
    }
    advice = 'Check the schema, and delete the rows that you do not want.'
    throw invalid('another change has declared it again')
  }
  try {
    const source = store.source(Buffer.from(prefix))
    let reads = await readCondition()
    for await (const cells of source.reads!.scan(new AbortController().signal)) {
      const all = unpackCells(cells).map((cell) => ({ key: cellKey(cell, 0), value: null }))
      for (let at = 0; at < all.length; at += DELETES_PER_COMMIT) {
        const writes = all.slice(at, at + DELETES_PER_COMMIT)
        while (!(await store.commit({ reads, writes }, limits.timeoutMs, access))) {
          reads = await readCondition()
        }
      }
    }
  } catch (cause) {
    const { code = 'CASSIO_INTERNAL', message } = cause as CassioError
    const text = `the schema is applied, but keys of the dropped ${dropped} remain: ${message}`
    throw new CassioError(code, text, { advice, applied: 'unknown' }, { cause })
  }
}

function usesPrefix({ tables }: Schema, prefix: string): boolean {
  return [...tables.values()].some((table) =>
    [table, ...claimedOf(table)].some((each) => each.prefix === prefix),
  )
}
