import type { CassioError } from '@cassiopeia/protocol'
import { type RequestGate, refusalError } from '../../replication/coordinator/request-gate'
import type { Waiter } from '../../replication/coordinator/wait-queue'
import type { CommandSpec } from './command'
import type { RespGateway } from './resp-gateway'

/** How many requests of a pipeline begin in one turn. Their answers share a system call. */
const TURN_REQUESTS = 16

/**
 * Whether a command waits at the `RequestGate`. Blocking commands wait for other clients anyway.
 * WATCH must never be refused: the EXEC that follows it in a pipeline would run unguarded.
 */
export function takesTurn({ name, flags, isTransaction }: CommandSpec): boolean {
  if (isTransaction === true || name === 'exec') return true
  return (flags.includes('write') || flags.includes('readonly')) && !flags.includes('blocking')
}

/** EXEC must run, because it ends the connection's transaction. */
function mayRefuse(spec: CommandSpec): boolean {
  return takesTurn(spec) && spec.name !== 'exec'
}

/**
 * The place of one Redis connection at the `RequestGate`. Only its next request waits there. Later
 * requests wait in the socket without a time limit: a bulk load relies on that, and looks the same
 * as a client that sends too much.
 */
export class SessionAdmission {
  /** Whether the request that waited is refused. The session then calls `takeRefusal`. */
  isRefused = false
  private readonly gate: RequestGate
  private passes = 0
  private isWaiting = false

  /** @param serve Lets the session try its requests again. */
  constructor(
    private readonly gateway: Pick<RespGateway, 'node' | 'line' | 'deadlineMs'>,
    private readonly serve: () => void,
  ) {
    this.gate = gateway.node.coordinator.gate
  }

  /** Whether the next request may begin, or be refused. If not, `serve` follows. */
  allows(spec?: CommandSpec): boolean {
    if (this.isWaiting) return false
    if (this.gate.isOpen || this.isRefused) return true
    if (this.passes > 0) {
      this.passes -= 1
      return true
    }
    this.isWaiting = true
    this.gate.wait(this.gateway.line, this.waiter(spec !== undefined && !mayRefuse(spec)))
    return false
  }

  /** Call it for each command that begins. @returns the error with which to answer it, if any. */
  takeRefusal(spec: CommandSpec | undefined): CassioError | undefined {
    if (!this.isRefused) return undefined
    this.isRefused = false
    return spec !== undefined && mayRefuse(spec) ? refusalError('overloaded') : undefined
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
