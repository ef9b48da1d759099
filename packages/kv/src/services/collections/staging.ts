import { headerOf } from '@cassiopeia/collections'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  colocatedKey,
  DataType,
  HEADER_KIND,
  ITEMS_TYPE_AT,
  keyspaceIdOfKey,
  STAMP_BYTES,
  sha256Hex,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import type { FoundCollection, FoundValue } from '../keys/key-operation'
import type { KeyService } from '../keys/key-service'
import type { AtomicKeys } from '../keys/transaction-keys'

/**
 * Builds a collection that is too large for one transaction:
 *
 * 1. The collection is split into *pages*, which are appended one by one under a hidden key. The
 *    hidden key lies in the partition of the user's key, so the elements do too. It expires an hour
 *    after the last page.
 * 2. One transaction renames the hidden key to the user's key. Clients see the old value or all of
 *    the new one.
 *
 * An abandoned collection is an expired key like any other, so it needs no special cleanup. The
 * number of pages is kept in an element, so that a page that is sent twice is added only once.
 */

const STAGED_MS = 3_600_000
/** How often `inAttempts` tries to build a collection. */
const ATTEMPTS_MAX = 3
/** The name of the element that counts the pages. No real element's name begins with this byte. */
const PAGES = Buffer.of(255)
/** A hidden key has this where an element's key has a generation id. No real id has time 0. */
const NO_GENERATION = Buffer.alloc(STAMP_BYTES)

export interface StagingParts {
  readonly keyService: Pick<KeyService, 'transact' | 'update' | 'forms'>
  readonly settings: { readonly partitionBits: number }
  wallMs(): number
}

/** One collection that is being built for a key. It is stateless, so any node can continue. */
export class Staging {
  readonly hiddenKey: Buffer

  /** @param id Distinguishes this collection from all others that are built for this key. */
  constructor(
    private readonly parts: StagingParts,
    private readonly key: Buffer,
    id: Buffer,
  ) {
    const { partitionBits } = parts.settings
    const partition = partitionOfKey(key, partitionBits)
    // The name is derived from the user's key, so a permission for that key covers the hidden key.
    const name = Buffer.from(sha256Hex(`${sha256Hex(key)} ${id.toString('hex')}`), 'hex')
    const token = tokenOfPartition(partition, partitionBits)
    this.hiddenKey = colocatedKey(token, Buffer.concat([NO_GENERATION, name]), keyspaceIdOfKey(key))
  }

  /**
   * Adds a page, unless it was added before.
   * @param number Pages are numbered from 0, and must come in order.
   * @param page A small collection, as from `CollectionForm.page`.
   * @returns the id of the generation.
   * @throws CassioError CASSIO_INVALID if the page is invalid or cannot follow, and as `transact`.
   */
  append(number: number, page: Buffer, deadlineMs?: number): Promise<string> {
    const { keyService } = this.parts
    const { hiddenKey } = this
    const type = page[ITEMS_TYPE_AT] ?? 0
    const expiryMs = Math.floor(this.parts.wallMs()) + STAGED_MS
    const operation = (keys: AtomicKeys) =>
      keys.update(hiddenKey, (found) => {
        const form = keyService.forms(type)
        if (form === undefined) throw invalidPage(number, `unknown type ${type}`)
        if (found === undefined && number > 0) throw gone()
        const staged = found?.open?.() ?? keys.create(hiddenKey, type)
        if (staged.type !== type) throw invalidPage(number, 'the pages before have another type')
        const pages = pagesOf(staged)
        if (number < pages) return { reply: generationOf(found)! }
        if (number > pages) throw invalidPage(number, `page ${pages} is missing`)
        try {
          form.append(staged, page)
        } catch (error) {
          throw error instanceof RangeError ? invalidPage(number, error.message) : error
        }
        staged.put(PAGES, Buffer.from(String(number + 1)))
        const next = staged.toValue(expiryMs)
        return { next, reply: headerOf(next).fields.generation.id }
      })
    return keyService.transact(
      operation,
      [hiddenKey],
      deadlineMs === undefined ? {} : { deadlineMs },
    )
  }

  /**
   * Replaces the key's value by the collection, as part of a transaction.
   * @param pages How many pages were added.
   * @throws CassioError CASSIO_INVALID if the collection has expired, or has another page count.
   */
  commit(keys: AtomicKeys, pages: number, expiryMs: number): void {
    const { hiddenKey, key } = this
    const staged = keys.find(hiddenKey)?.open?.()
    if (staged === undefined) throw gone()
    const added = pagesOf(staged)
    if (added !== pages) {
      throw new CassioError('CASSIO_INVALID', `the collection has ${added} pages, not ${pages}`)
    }
    staged.delete(PAGES)
    if (staged.count > 0 || staged.type === DataType.stream) {
      keys.move(hiddenKey, key, staged.toValue(expiryMs))
    } else for (const each of [hiddenKey, key]) keys.update(each, deletion)
  }

  /** Frees the space now instead of in an hour. @throws CassioError like all writes. */
  async discard(): Promise<void> {
    await this.parts.keyService.update(this.hiddenKey, deletion, { mayBeIdle: true })
  }
}

export interface StagingCaller {
  /** Returns a new id that is unique across calls and nodes. */
  readonly newId: () => Buffer
  /** @throws CassioError if the client has gone, or a keyspace was dropped since the call began. */
  readonly check: () => void
}

/**
 * Calls `attempt` with a fresh `Staging` until it returns a result, up to `ATTEMPTS_MAX` times.
 * @returns undefined if no attempt had a result.
 */
export async function inAttempts<Result>(
  parts: StagingParts,
  key: Buffer,
  caller: StagingCaller,
  attempt: (staging: Staging) => Promise<Result | undefined>,
): Promise<Result | undefined> {
  for (let attempts = 0; attempts < ATTEMPTS_MAX; attempts += 1) {
    const staging = new Staging(parts, key, caller.newId())
    try {
      const result = await attempt(staging)
      if (result !== undefined) return result
    } finally {
      // After a commit nothing is left to discard. If this fails, the pages expire.
      void staging.discard().catch(() => {})
    }
  }
  return undefined
}

/** Rethrows an error of `append` as not applied, since staging changes no key of the user. */
export function unapplied({ code, message, causes }: CassioError): never {
  throw new CassioError(code, message, { causes, applied: 'none' })
}

/** Returns the id of a value's generation; undefined unless the value is a header. */
export function generationOf(found: FoundValue | undefined): string | undefined {
  return found?.kind === HEADER_KIND ? headerOf(found).fields.generation.id : undefined
}

function pagesOf(staged: FoundCollection): number {
  return Number(staged.get(PAGES)?.toString() ?? 0)
}

function deletion(found: FoundValue | undefined): { next?: null; reply: undefined } {
  return found === undefined ? { reply: undefined } : { next: null, reply: undefined }
}

function invalidPage(number: number, why: string): CassioError {
  return new CassioError('CASSIO_INVALID', `page ${number} of the collection is invalid: ${why}`)
}

function gone(): CassioError {
  const message = 'the earlier pages of the collection are gone: they are kept for one hour'
  return new CassioError('CASSIO_INVALID', message, { advice: 'Begin again with the first page.' })
}
