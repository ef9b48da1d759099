import type { AtomicKeys, ClientKeyspace, KeyOperation, Login } from '@cassiopeia/kv'
import { CassioError, type ConsistencyCode, wrongCount } from '@cassiopeia/protocol'
import { guardCommand } from '../check-command'
import type { CommandSpec } from '../command'
import { Double, type Reply, ReplyError, Status } from '../protocol/reply'
import type { RespGateway } from '../resp-gateway'
import { COMMANDS } from './.'
import { describingGroups } from './streams/stream-info'

/** The commands on single items of a collection. Each returns one value, never a long list. */
export const ITEM_COMMAND_NAMES: readonly string[] = [
  ...['HGET', 'HSET', 'HSETNX', 'HDEL'],
  ...['LINDEX', 'LPUSH', 'RPUSH', 'LSET', 'LREM'],
  ...['SISMEMBER', 'SADD', 'SREM'],
  ...['ZSCORE', 'ZADD', 'ZREM'],
  ...['XADD', 'XDEL'],
]

export type ItemReply = Buffer | string | number | null

export interface ItemCommand {
  /** One of `ITEM_COMMAND_NAMES`. */
  readonly name: string
  /** The arguments after the key. */
  readonly args: readonly Buffer[]
}

/**
 * Runs Redis commands on one collection, for callers without a Redis connection. The errors of the
 * commands become `CassioError`s with the same code and text.
 */
export class ItemCommands {
  /** @param key The key, including its keyspace's prefix. */
  constructor(
    private readonly gateway: RespGateway,
    private readonly key: Buffer,
  ) {}

  /** Applies the same guards and size limits as for a Redis client. @throws CassioError. */
  check(commands: readonly ItemCommand[], login: Login, keyspace: ClientKeyspace): void {
    const { argumentBytesMax } = this.gateway.limitsFor(true)
    const caller = { gateway: this.gateway, login }
    try {
      for (const command of commands) {
        guardCommand(caller, specOf(command), [this.key, ...command.args], keyspace)
        if (command.args.some(({ length }) => length > argumentBytesMax)) {
          const message = `an argument has more than ${argumentBytesMax} bytes`
          throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
        }
      }
    } catch (error) {
      rethrow(error)
    }
  }

  /**
   * Runs commands that `check` has accepted, as one transaction. If one fails, none takes effect.
   * @param accept Converts a reply before the commit, and may throw to undo the transaction. It is
   *   called again when the transaction is repeated.
   * @param check Is told first whether the key has a value, and may throw too.
   */
  async transact<Result>(
    commands: readonly ItemCommand[],
    accept: (reply: ItemReply, index: number) => Result,
    options: { readonly level: ConsistencyCode; readonly deadlineMs: number },
    check?: (isThere: boolean) => void,
  ): Promise<Result[]> {
    const { key, gateway } = this
    try {
      const operations = commands.map((command) => this.operationOf(command))
      const program = (keys: AtomicKeys) => {
        check?.(keys.find(key) !== undefined)
        return operations.map((operation, i) => accept(itemReplyOf(keys.update(key, operation)), i))
      }
      return await gateway.keyService.transact(program, [key], options)
    } catch (error) {
      rethrow(error)
    }
  }

  /** Runs a command that only reads. The caller must have checked the permission to read. */
  read(command: ItemCommand, level: ConsistencyCode, deadlineMs: number): Promise<ItemReply> {
    return this.readWith(this.operationOf(command), itemReplyOf, level, deadlineMs)
  }

  /** Like `read`, for XINFO GROUPS. Returns an object for each consumer group of the stream. */
  groups(level: ConsistencyCode, deadlineMs: number): Promise<Record<string, ItemReply>[]> {
    const convert = (reply: Reply) =>
      (reply as ReadonlyMap<string, Reply>[]).map((group) =>
        Object.fromEntries([...group].map(([name, value]) => [name, itemReplyOf(value)])),
      )
    return this.readWith(describingGroups(), convert, level, deadlineMs)
  }

  private readWith<Result>(
    operation: KeyOperation<Reply>,
    convert: (reply: Reply) => Result,
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<Result> {
    const bytesOf = (result: Result) => (Buffer.isBuffer(result) ? result.length : 0)
    return this.gateway.keyService
      .readInPlace(this.key, level, (found) => convert(operation(found).reply), bytesOf, deadlineMs)
      .catch(rethrow)
  }

  private operationOf(command: ItemCommand): KeyOperation<Reply> {
    return specOf(command).plan!(command.args, this.gateway.planContext, this.key)
  }
}

function specOf({ name, args }: ItemCommand): CommandSpec {
  if (!ITEM_COMMAND_NAMES.includes(name)) {
    throw new CassioError('CASSIO_INVALID', `the commands are ${ITEM_COMMAND_NAMES.join(', ')}`)
  }
  const { spec } = COMMANDS.get(name.toLowerCase())!
  const count = args.length + 2
  if (spec.arity >= 0 ? count !== spec.arity : count < -spec.arity) throw wrongCount(spec.name)
  return spec
}

/** Converts a reply. Bytes are copied, because a reply may point into the store's memory. */
function itemReplyOf(reply: Reply): ItemReply {
  if (reply instanceof ReplyError) throw reply
  if (Buffer.isBuffer(reply)) return Buffer.from(reply)
  if (reply instanceof Double) return reply.value
  if (reply instanceof Status) return reply.text
  if (reply === undefined || reply === null) return null
  return typeof reply === 'string' ? reply : Number(reply)
}

function rethrow(error: unknown): never {
  if (!(error instanceof ReplyError)) throw error
  throw new CassioError(error.code, error.message.replace(/^ERR /, ''))
}
