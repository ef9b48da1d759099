import {
  type AtomicKeys,
  type ElementSession,
  type FoundValue,
  foundWith,
  type KeyOperation,
  OUTDATED,
} from '@cassiopeia/kv'
import { HEADER_KIND, invariant, KeyMap, ownRefusal } from '@cassiopeia/protocol'
import type { CommandSpec, MultiKeyOperation } from '../../command'
import { forEach, ReplySizeLimit } from '../../key-batch'
import { keysOf, transactOn } from '../../multi-key-command'
import type { Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { Snapshot } from './snapshot'

/** Limits the keys of one read command. Transactions have a lower limit: they reread keys. */
const KEYS_MAX = 100_000

/**
 * The keys that have been read for a command. A key that has not been read yet appears to have no
 * value, and is added to `missing`.
 */
class ReadKeys implements AtomicKeys {
  readonly changedKeys = []
  readonly newKeys = []
  readonly missing = new KeyMap<Buffer>()
  /** Opens large collections while the command runs. */
  elements: ElementSession | undefined
  private readonly found = new KeyMap<FoundValue | undefined>()

  get size(): number {
    return this.found.size
  }

  load(key: Buffer, found: FoundValue | undefined): void {
    this.found.set(key.toString('latin1'), found)
  }

  find(key: Buffer): FoundValue | undefined {
    const name = key.toString('latin1')
    // The empty key never has a value.
    if (key.length > 0 && !this.found.has(name)) this.missing.set(name, Buffer.from(key))
    const value = this.found.get(name)
    if (value?.kind !== HEADER_KIND) return value
    return foundWith(this.elements!, key, { value, changed: value.stamp.toString('hex') })
  }

  hasChanged(): boolean {
    return false
  }

  update<Result>(key: Buffer, operation: KeyOperation<Result>): Result {
    const { next, reply } = operation(this.find(key))
    invariant(next === undefined, 'a command that reads changes nothing')
    return reply
  }

  move(): void {
    invariant(false, 'a command that reads moves nothing')
  }

  create(): never {
    invariant(false, 'a command that reads creates nothing')
  }

  publish(): void {
    invariant(false, 'a command that reads publishes nothing')
  }

  attempt<Result>(run: () => Result): Result {
    return run()
  }
}

/**
 * Defines a command that reads several keys and changes none. It sees all keys at the same moment,
 * unless the connection's consistency level is below a majority.
 */
export function readingCommand(
  spec: Omit<CommandSpec, 'run' | 'multiKey'> & Required<Pick<CommandSpec, 'multiKey'>>,
): CommandSpec {
  return {
    ...spec,
    run: (session, args) => readAndRun(session, spec.multiKey(session, args), keysOf(spec, args)),
  }
}

/**
 * Runs `operation` on keys that were read beforehand. If the operation asks for further keys, they
 * are read and the operation runs again, until no key is missing.
 * @param known Keys that `operation` certainly needs.
 */
export function readAndRun(
  session: RespSession,
  operation: MultiKeyOperation,
  known: readonly Buffer[],
): Promise<Reply> {
  return ReplySizeLimit.around(session, (budget) => readWithin(budget, session, operation, known))
}

async function readWithin(
  budget: ReplySizeLimit,
  session: RespSession,
  operation: MultiKeyOperation,
  known: readonly Buffer[],
): Promise<Reply> {
  const { keyService } = session.gateway
  const keys = new ReadKeys()
  const snapshot = new Snapshot(session)
  for (const key of known) keys.find(key)
  const run = (elements: ElementSession): Reply => {
    keys.elements = elements
    try {
      return operation(keys)
    } catch (error) {
      // The error may have occurred only because an unread key appeared to have no value.
      if (keys.missing.size === 0) throw error
      return undefined
    } finally {
      if (keys.missing.size > 0) elements.rewind()
    }
  }
  for (;;) {
    const wanted = [...keys.missing.values()]
    keys.missing.clear()
    if (keys.size + wanted.length > KEYS_MAX) {
      throw ownRefusal(`the command would read more than ${KEYS_MAX} keys, which is the limit`)
    }
    await forEach(session, wanted, async (key) => {
      const found = await snapshot.read(key, (at) => at && { ...at, bytes: Buffer.from(at.bytes) })
      keyService.values.observe(found?.bytes.length ?? 0)
      budget.take(found?.bytes.length ?? 0)
      keys.load(key, found)
    })
    const { level } = session
    const reply = await keyService.readElements(level, undefined, run)
    if (reply !== OUTDATED && keys.missing.size > 0) continue
    if (reply !== OUTDATED && (await snapshot.isConsistent())) return reply
    // A key has changed meanwhile. A transaction holds off the writers if it must.
    return keyService.namingHome(known, level, transactOn(session, operation, known))
  }
}

/**
 * Like `readAndRun`, for a command that needs only a result for each key, and no whole values.
 * @param use Gets the value's bytes as they are in memory, and must copy what it returns.
 */
export function readEach<Result extends Reply>(
  session: RespSession,
  keys: readonly Buffer[],
  use: (borrowed: FoundValue | undefined) => Result,
): Promise<Result[]> {
  return ReplySizeLimit.around(session, async (budget) => {
    const snapshot = new Snapshot(session)
    const results = await forEach(session, keys, async (key) => {
      const result = await snapshot.read(key, use)
      const bytes = Buffer.isBuffer(result) ? result.length : 0
      session.gateway.keyService.values.observe(bytes)
      budget.take(bytes)
      return result
    })
    if (await snapshot.isConsistent()) return results
    return transactOn(session, (at) => keys.map((key) => use(at.find(key))), keys)
  })
}
