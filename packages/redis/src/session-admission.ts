import { type RequestGate, refusalError, type Waiter } from '@cassiopeia/kv'
import type { CassioError, ConsistencyCode } from '@cassiopeia/protocol'
import type { ClientState } from './client-state'
import type { CommandSpec } from './command'
import type { Request } from './protocol/plain-request'
import type { RespGateway } from './resp-gateway'
import type { RespSession } from './resp-session'

/** Each admission lets this many requests begin, so that their answers share a system call. */
const TURN_REQUESTS = 16

/**
 * Whether a command waits for admission at the `RequestGate`. Blocking commands do not, because
 * they wait for other clients anyway. Nor does WATCH, which must never be refused: the EXEC that
 * follows it in a pipeline would run unguarded.
 */
export function takesTurn({ name, flags, isTransaction }: CommandSpec): boolean {
  if (isTransaction === true || name === 'exec') return true
  return (flags.includes('write') || flags.includes('readonly')) && !flags.includes('blocking')
}

/** Whether a command reads or changes what other clients see. */
function usesData(spec: CommandSpec): boolean {
  const { name, flags } = spec
  return takesTurn(spec) || flags.includes('blocking') || name === 'watch' || name === 'publish'
}

/** EXEC is never refused, because it must end the connection's transaction. */
function mayRefuse(spec: CommandSpec): boolean {
  return takesTurn(spec) && spec.name !== 'exec'
}

/**
 * Admission control for one Redis connection. Only the connection's next request waits at the
 * node's `RequestGate`. Later requests wait in the socket without a time limit. Bulk loads rely on
 * this, and the node cannot tell a bulk load from a client that sends too much.
 */
export class SessionAdmission {
  /** Whether the gate has refused the waiting request. The session then calls `takeRefusal`. */
  isRefused = false
  private readonly gate: RequestGate
  /** How many more requests may begin in the turn that the gate has granted. */
  private passes = 0
  private isWaiting = false
  /** Set if the next request has had to wait for a `TtlConfirmation`. */
  private confirmation: 'awaited' | 'granted' | CassioError | undefined
  private awaitsDoubts = false
  /** Why `Doubts` could not be settled. It is the answer to all commands that were waiting. */
  private doubtsError: CassioError | undefined

  /** @param serve Makes the session retry its requests. */
  constructor(
    private readonly gateway: Pick<RespGateway, 'node' | 'line' | 'deadlineMs'>,
    private readonly serve: () => void,
  ) {
    this.gate = gateway.node.coordinator.gate
  }

  /** Whether the next request can be begun or refused now. If not, `serve` is called later. */
  allows(level: ConsistencyCode, spec?: CommandSpec): boolean {
    if (this.isWaiting) return false
    if (this.isRefused || this.gate.admits(level)) return true
    if (this.passes > 0) {
      this.passes -= 1
      return true
    }
    this.isWaiting = true
    this.gate.wait(this.gateway.line, this.waiter(spec !== undefined && !mayRefuse(spec)))
    return false
  }

  /** Whether a write in this keyspace may take the fast path. */
  hasTtlConfirmation(keyspaceId: number, level: ConsistencyCode): boolean {
    return (
      this.confirmation === undefined && this.gateway.node.ttlConfirmation.allows(keyspaceId, level)
    )
  }

  /** Whether the next command must wait for a `TtlConfirmation`. If so, `serve` is called later. */
  waitsForTtlConfirmation(
    spec: CommandSpec,
    { keyspace, level }: Pick<ClientState, 'keyspace' | 'level'>,
  ): boolean {
    if (this.confirmation !== undefined) return this.confirmation === 'awaited'
    if (keyspace.id === 0 || this.hasTtlConfirmation(keyspace.id, level)) return false
    if (!spec.flags.includes('write') && spec.isTransaction !== true) return false
    const end = (outcome: 'granted' | CassioError) => {
      this.confirmation = outcome
      this.serve()
    }
    const { node, deadlineMs } = this.gateway
    this.confirmation = 'awaited'
    node.ttlConfirmation.wait(keyspace.id, deadlineMs).then(() => end('granted'), end)
    return true
  }

  /** Whether the next command must wait until `Doubts` are settled. If so, `serve` is called later. */
  waitsForDoubts(spec: CommandSpec, { doubts, keyspace }: RespSession, request: Request): boolean {
    if (!doubts.hasAny || this.doubtsError !== undefined || !usesData(spec)) return false
    if (this.awaitsDoubts) return true
    this.awaitsDoubts = true
    const end = (error?: CassioError) => {
      this.awaitsDoubts = false
      this.doubtsError = error
      this.serve()
      this.doubtsError = undefined
    }
    // If the first word is no key, any other key shows as well whether the cluster serves.
    const { source, starts, ends, count } = request
    const word = source.subarray(starts[Math.min(1, count - 1)], ends[Math.min(1, count - 1)])
    doubts.settle(Buffer.concat([keyspace.prefix, word])).then(() => end(), end)
    return true
  }

  /** Call this as each command begins. If the command is refused, returns the error to send. */
  takeRefusal(spec: CommandSpec | undefined): CassioError | undefined {
    const { confirmation, isRefused } = this
    this.confirmation = undefined
    this.isRefused = false
    if (typeof confirmation === 'object') return confirmation
    if (this.doubtsError !== undefined && spec !== undefined && usesData(spec))
      return this.doubtsError
    return isRefused && spec !== undefined && mayRefuse(spec)
      ? refusalError('overloaded')
      : undefined
  }

  private waiter(isPatient: boolean): Waiter {
    return {
      deadlineMs: isPatient ? Number.POSITIVE_INFINITY : this.gateway.deadlineMs,
      bytes: 0,
      isPatient,
      begin: () => {
        this.isWaiting = false
        this.passes = TURN_REQUESTS
        this.serve()
        const begun = TURN_REQUESTS - this.passes
        this.passes = 0
        return begun
      },
      refuse: () => {
        this.isWaiting = false
        this.isRefused = true
        this.serve()
      },
    }
  }
}
