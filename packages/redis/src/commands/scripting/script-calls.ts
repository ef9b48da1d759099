/** The commands that scripts can call. A script runs as one transaction. */

import { seededUnit, type Unit, unpacked } from '@cassiopeia/collections'
import { type AtomicKeys, type ClientKeyspace, READ_ONLY_ERROR } from '@cassiopeia/kv'
import type { ScriptCall } from '@cassiopeia/lua'
import { ownRefusal, refusal, shown } from '@cassiopeia/protocol'
import { firstUnmet, guardCommand } from '../../check-command'
import { type Caller, type CommandSpec, planOn } from '../../command'
import { forwardedBytes } from '../../forwarding'
import { NodeRefusal, OK, type Reply, type ReplyError, Status } from '../../protocol/reply'
import { isCommandError, replyErrorOf } from '../../protocol/reply-errors'
import { checkChannelSize } from '../../pubsub/channels'
import type { PlanContext } from '../../resp-gateway'
import { isScan, ScanNeeded, type TransactionScans } from '../../transaction-scans'
import { withWholeKeys } from '../../whole-keys'
import { findKeyspace } from '../connection/select'

/** Limits the size of a scan's arguments in a script, as they are kept with the scan's reply. */
const SCAN_BYTES_MAX = 4 * 1024

export interface ScriptOptions {
  readonly isReadOnly: boolean
  readonly scans: TransactionScans
  /** A random seed, so that each rerun of the script picks the same random members. */
  readonly seed: number
  /** The script's initial keyspace. As in Redis, a script's SELECT does not affect its client. */
  readonly keyspace: ClientKeyspace
}

export function callsOn(
  keys: AtomicKeys,
  session: Caller,
  find: (name: string) => CommandSpec | undefined,
  options: ScriptOptions,
): ScriptCall {
  const { isReadOnly, scans, seed } = options
  let { keyspace } = options
  let scanCount = 0
  const { login } = session
  const unit = seededUnit(seed)
  const call: ScriptCall = (words) => {
    const spec = find(words[0]!.toString('latin1').toLowerCase())
    if (spec === undefined) return unknownCommand()
    const { name, arity, flags } = spec
    const count = words.length
    let args = words.slice(1)
    if (arity >= 0 ? count !== arity : count < -arity) return wrongArguments()
    if (isReadOnly && flags.includes('write')) {
      return refusal('Write commands are not allowed from read-only scripts.')
    }
    if (MAY_BLOCK.has(name) && mayBlock(args)) {
      return refusal(`${name} command is not allowed with BLOCK option from scripts`)
    }
    try {
      args = withWholeKeys(keyspace, spec, args)
      guardCommand(session, spec, args, keyspace)
      if (name === 'select') {
        // A script that catches the error must not go on in the wrong keyspace.
        keyspace = keyspace.missing(shown(args[0]!))
        keyspace = findKeyspace(session.gateway, args[0]!)
        return OK
      }
    } catch (error) {
      // As on a Redis replica, a read-only node fails only the script that writes, not its MULTI.
      if (error === READ_ONLY_ERROR) throw replyErrorOf(READ_ONLY_ERROR)
      return caught(error)
    }
    if (keyspace.id !== options.keyspace.id && flags.includes('write')) {
      requireTtlConfirmation(session, scans, keyspace)
    }
    if (isScan(spec)) {
      if (forwardedBytes(args) > SCAN_BYTES_MAX) throw tooLong(name)
      scanCount += 1
      try {
        return scans.replyTo(session, keys, { spec, args, keyspace, number: scanCount })
      } catch (error) {
        if (error instanceof ScanNeeded) throw error
        return caught(error)
      }
    }
    try {
      const own = OWN.get(name)
      if (own !== undefined) return own(keys, session, args)
      return unpacked(runOn(keys, session, spec, args, unit))
    } catch (error) {
      return caught(error)
    }
  }
  if (login.permissions.isRoot) return call
  const isAllowed = ([name, ...args]: readonly Buffer[]): boolean => {
    const spec = find(name!.toString('latin1').toLowerCase())
    if (spec === undefined || args.length + 1 < Math.abs(spec.arity)) return false
    try {
      const whole = withWholeKeys(keyspace, spec, args)
      return firstUnmet(login.permissions, spec, whole, keyspace) === undefined
    } catch {
      // The keys cannot be found in these arguments, so a call would be refused.
      return false
    }
  }
  return Object.assign(call, { isAllowed })
}

/** A script cannot wait. So it stops as for a scan, and starts again after the confirmation. */
function requireTtlConfirmation(
  { gateway }: Caller,
  scans: TransactionScans,
  keyspace: ClientKeyspace,
): void {
  const { ttlConfirmation } = gateway.node
  if (keyspace.id === 0 || ttlConfirmation.allows(keyspace.id)) return
  const run = () => ttlConfirmation.wait(keyspace.id, gateway.deadlineMs).then(() => OK)
  const call = { spec: { name: 'select', run }, args: [], keyspace, number: 0 }
  if (!scans.has(call)) throw new ScanNeeded(scans, call)
}

/**
 * Returns `error` if it is the fault of the command. The script may catch such an error.
 * @throws NodeRefusal for any other error. That ends the script, even within `pcall`.
 */
function caught(error: unknown): ReplyError {
  if (isCommandError(error)) return error
  const { message, code } = replyErrorOf(error as Error)
  throw new NodeRefusal(message, code)
}

/** Runs a command on keys. If it throws, it has changed nothing. */
function runOn(
  keys: AtomicKeys,
  session: Caller,
  spec: CommandSpec,
  args: readonly Buffer[],
  unit: Unit,
): Reply {
  if (spec.flags.includes('noscript')) return notAllowed()
  const plan = planOn(spec, args)
  if (plan !== undefined) {
    const key = args[0]!
    return keys.update(key, plan(args.slice(1), session.gateway.planContextWith(unit), key))
  }
  const operation = spec.multiKey?.(session, args)
  return operation === undefined ? notAllowed() : keys.attempt(() => operation(keys))
}

/** Commands that block only with the option BLOCK. */
const MAY_BLOCK: ReadonlySet<string> = new Set(['xread', 'xreadgroup'])

function mayBlock(args: readonly Buffer[]): boolean {
  const words = args.map((arg) => arg.toString('latin1').toUpperCase())
  const end = words.indexOf('STREAMS')
  // The names of the group and the consumer may be any words, even BLOCK.
  const start = words[0] === 'GROUP' ? 3 : 0
  return words.slice(start, end < 0 ? words.length : end).includes('BLOCK')
}

const unknownCommand = () => refusal('Unknown Redis command called from script')
const tooLong = (name: string) =>
  ownRefusal(`in a script, the arguments of ${name} may have ${SCAN_BYTES_MAX} bytes`)
const notAllowed = () => refusal('This Redis command is not allowed from script')
const wrongArguments = () => refusal('Wrong number of args calling Redis command from script')

type OwnCommand = (keys: AtomicKeys, session: Caller, args: readonly Buffer[]) => Reply

/** Commands without keys that scripts may call. Each has its own implementation for scripts. */
const OWN_COMMANDS: Readonly<Record<string, OwnCommand>> = Object.freeze({
  echo: (_keys, _session, [message]) => message,
  ping: (_keys, _session, [message, ...more]) => {
    if (more.length > 0) return refusal("wrong number of arguments for 'ping' command")
    return message ?? new Status('PONG')
  },
  publish: (keys, { gateway, subscribersOf }, [channel, message]) => {
    checkChannelSize(channel!)
    keys.publish(channel!, message!)
    return subscribersOf?.(channel!) ?? gateway.channels.receiversOf(channel!)
  },
  time: (_keys, { gateway }) => timeOf(gateway.planContext),
})
const OWN: ReadonlyMap<string, OwnCommand> = new Map(Object.entries(OWN_COMMANDS))

function timeOf({ wallMs }: PlanContext): Reply {
  const [seconds, rest] = [Math.floor(wallMs / 1000), wallMs % 1000]
  return [String(seconds), String(Math.floor(rest * 1000))]
}
