import type { Collection, CollectionPage } from '@cassiopeia/collections'
import { ID_MIN, storedStream } from '@cassiopeia/collections'
import { HEADER_KIND, ValueKind } from '@cassiopeia/protocol'
import { STREAM_FORM } from '../../../../collections/src/large/stream-form'
import type { TransactionKeys } from '../../../../kv/src/services/keys/transaction-keys'
import {
  MemoryCollections,
  type MemoryCollectionsOptions,
} from '../../../../kv/test/replication/large-collections/memory-collections'
import { STREAM_GROUP_COMMANDS } from '../../../src/commands/streams/stream-groups'
import { STREAM_INFO_COMMANDS } from '../../../src/commands/streams/stream-info'
import { STREAM_READ_COMMANDS } from '../../../src/commands/streams/stream-reads'
import { STREAM_COMMANDS } from '../../../src/commands/streams/streams'
import { type KeyCommandSpec, nextOf } from '../../../src/key-command'
import { encodeReply, ReplyError } from '../../../src/protocol/reply'
import type { PlanContext } from '../../../src/resp-gateway'
import type { RespSession } from '../../../src/resp-session'

export type Words = readonly (string | number)[]

const COMMANDS = new Map(
  [
    ...STREAM_COMMANDS,
    ...STREAM_GROUP_COMMANDS,
    ...STREAM_INFO_COMMANDS,
    ...STREAM_READ_COMMANDS,
  ].map((command) => [command.name.toUpperCase(), command]),
)
const ALL = Number.POSITIVE_INFINITY
const KEY = Buffer.from('s')

/** Runs Redis' stream commands on the key `s`, in memory. */
export class StreamRunner {
  readonly memory: MemoryCollections
  wallMs = 1_000_000

  constructor(options: MemoryCollectionsOptions = {}) {
    this.memory = new MemoryCollections(options)
  }

  /** Runs a command. @returns its reply in RESP2, or its error. */
  async ask(...words: Words): Promise<string> {
    return (await this.transact([words]))[0]!
  }

  transact(commands: readonly Words[]): Promise<string[]> {
    return this.memory.transact((keys) => commands.map((words) => this.run(keys, words)))
  }

  /** Sets the key to a small stream, which then takes the large form if it must. */
  set(bytes: Buffer): Promise<null> {
    const next = { kind: ValueKind.dataType, bytes, expiryMs: 0 }
    return this.memory.update(KEY, () => ({ next, reply: null }))
  }

  /** Makes a stream with the ids `1-0` to `count-0`. */
  fill(count: number): Promise<null> {
    const fields = [Buffer.from('a'), Buffer.from('b')]
    const ids = Array.from({ length: count }, (_, i) => ({ ms: BigInt(i + 1), sequence: 0n }))
    return this.set(
      storedStream(
        ids.at(-1) ?? ID_MIN,
        ids.map((id) => ({ id, fields })),
      ),
    )
  }

  change<Result>(use: (collection: Collection) => Result): Promise<Result> {
    return this.memory.update(KEY, (found) => {
      const collection = found!.open!()
      const reply = use(collection)
      return { ...nextOf(collection, found!), reply }
    })
  }

  tidy(): Promise<boolean> {
    return this.change((collection) => STREAM_FORM.tidy!(collection))
  }

  page(cursor: Buffer | undefined, count = ALL, bytes = ALL): Promise<CollectionPage> {
    return this.memory.read(KEY, (source) =>
      source.scan(['page'], () => STREAM_FORM.page(source, cursor, { count, bytes })),
    )
  }

  /** Returns the stream in the small form. */
  async whole(): Promise<Buffer | undefined> {
    const stored = this.memory.values.get('s')
    return stored?.kind === HEADER_KIND ? (await this.page(undefined)).value : stored?.bytes
  }

  private run(keys: TransactionKeys, [name, ...words]: Words): string {
    const command = COMMANDS.get(String(name))!
    const args = words.map((word) => Buffer.from(String(word)))
    const planContext: PlanContext = {
      wallMs: this.wallMs,
      clock: { wallMs: () => this.wallMs },
      valueBytesMax: 1024 * 1024,
      unit: () => 0,
    }
    const session = { gateway: { planContext }, version: 2 } as RespSession
    try {
      const reply =
        command.multiKey?.(session, args)(keys) ??
        keys.update(
          KEY,
          (command as unknown as KeyCommandSpec).plan(args.slice(1), planContext, KEY),
        )
      return encodeReply(reply, 2).toString('latin1')
    } catch (error) {
      if (error instanceof ReplyError) return error.message
      throw error
    }
  }
}
