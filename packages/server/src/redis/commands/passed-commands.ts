import { CassioError } from '@cassiopeia/protocol'
import type { Caller } from '../command'
import { actOf, keysOf } from '../keys-at-once'
import type { PassedCommands } from '../pass-on'
import { encodeReply, type Reply } from '../protocol/reply'
import { replyErrorOf } from '../protocol/reply-errors'
import type { RespGateway } from '../resp-gateway'
import { COMMANDS } from '.'

/**
 * Executes commands that another node has forwarded.
 * @returns the encoded replies; null if a watched key has changed.
 * @throws CassioError, ReplyError
 */
export async function carryOutPassed(
  gateway: RespGateway,
  params: unknown,
  deadlineMs: number,
): Promise<readonly Buffer[] | null> {
  const { commands, watched, version, login: given } = readParams(params)
  const login = gateway.node.access.forwardedLogin(given)
  const caller: Caller = { gateway, version, isReadOnly: false, login }
  const parts = commands.map(([name, ...args]) => {
    const { spec } = COMMANDS.get(name!.toString('latin1'))!
    return { spec, args, act: actOf({ spec }, caller, args)! }
  })
  const known = [
    ...watched.map(([key]) => key),
    ...parts.flatMap(({ spec, args }) => keysOf(spec, args)),
  ]
  const replies = await gateway.keyspace.transact<Reply[] | null>(
    (keys) => {
      if (watched.some(([key, before]) => keys.versionOf(key) !== before)) return null
      return parts.map(({ act }) => {
        try {
          return keys.attempt(() => act(keys))
        } catch (error) {
          return replyErrorOf(error as Error)
        }
      })
    },
    known,
    { deadlineMs },
  )
  return replies === null ? null : replies.map((reply) => encodeReply(reply, version))
}

function readParams(params: unknown): PassedCommands {
  const { commands, watched, version, login } = (params ?? {}) as Partial<PassedCommands>
  const isSound =
    Array.isArray(commands) &&
    commands.every(
      (words) => Array.isArray(words) && words.length > 1 && words.every(Buffer.isBuffer),
    ) &&
    commands.every(([name]) => isKnown(name)) &&
    Array.isArray(watched) &&
    watched.every((each) => Buffer.isBuffer(each?.[0]) && typeof each[1] === 'string') &&
    (version === 2 || version === 3)
  if (isSound) return { commands, watched, version, login } as PassedCommands
  throw new CassioError('CASSIO_INVALID', 'another node has sent malformed commands')
}

function isKnown(name: Buffer): boolean {
  const spec = COMMANDS.get(name.toString('latin1'))?.spec
  return spec?.plan !== undefined || spec?.atOnce !== undefined
}
