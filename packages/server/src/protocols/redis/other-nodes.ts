import { type Ports, sleep } from '@cassiopeia/env'
import { CassioError, errorToWire } from '@cassiopeia/protocol'
import { usesShortcut } from '../../base/common/shortcuts'
import { runsForwardedCommands } from '../../base/transport/compat/releases'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { Visit } from '../../replication/paxos/home/home'
import { changedIn } from '../../replication/paxos/home/home-call'
import type { SerialService } from '../../replication/paxos/serial-service'
import { NotForwarded } from '../../replication/transactions/forwarding'

/** Errors of the call or of the other node itself. They say nothing about the change. */
const IN_DOUBT: ReadonlySet<string> = new Set([
  ...['CASSIO_CONNECTION', 'CASSIO_CLOSED', 'CASSIO_TIMEOUT'],
  ...['CASSIO_PROTOCOL', 'CASSIO_INTERNAL'],
])
/** Nodes of earlier releases report this as not applied, although the change is done by then. */
const ANSWER_REFUSED = 'too many answers are waiting to be read'

/** Passes changes of Redis clients on to other nodes. */
export class OtherNodes {
  private readonly passesOn: boolean

  constructor(
    private readonly calls: PeerCalls,
    private readonly serial: SerialService,
    private readonly nowMs: () => number,
    private readonly ports: Pick<Ports, 'timers' | 'tuning'>,
  ) {
    this.passesOn = usesShortcut(ports, 'transactions.pass-on')
  }

  /**
   * Forwards a change to the node that executes changes of contended keys, or to the one that
   * `Home.leaderFor` names.
   * @param bytes Roughly the size of `params`.
   * @returns undefined if that is this node, or if the other one cannot be asked. The promise
   *   rejects with `NotForwarded` if nothing was changed, and otherwise with an unknown outcome.
   */
  askMeetingNode(
    method: 'resp' | 'transaction',
    params: unknown,
    visit: Visit<unknown>,
    bytes: number,
  ): Promise<unknown> | undefined {
    const { serial } = this
    const { home } = serial
    const { keys, deadlineMs } = visit
    const leader = home?.leaderFor(keys)
    const node = this.passesOn ? (leader ?? serial.meetingNodeFor(visit)) : undefined
    if (node === undefined || !runsForwardedCommands(node)) return undefined
    if (!node.hasBudgetFor(bytes)) return undefined
    if (deadlineMs - this.nowMs() < 1) return undefined
    const call = () => this.calls.call(node, method, params, Math.max(1, deadlineMs - this.nowMs()))
    // Even if all known keys are at home, a script may change others that are not.
    const answer =
      home !== undefined && (leader !== undefined || home.isAnyAway(visit))
        ? home.visit(visit, (luggage) =>
            home.send(node, { ...luggage, method, params }, bytes, deadlineMs),
          )
        : serial.runFor({ ...visit, changedBy: changedIn, mayRunElsewhere: true }, call)
    return answer.catch(async (error: CassioError) => {
      const { code, message, applied } = error
      if (applied === 'none' && !IN_DOUBT.has(code) && message !== ANSWER_REFUSED) {
        throw new NotForwarded()
      }
      // The other node may still begin the change until the deadline. The next command of the
      // client's connection would overtake it.
      if (method === 'resp' && code === 'CASSIO_CONNECTION') {
        await sleep(this.ports.timers, Math.max(0, deadlineMs - this.nowMs()))
      }
      throw new CassioError(code, message, { ...errorToWire(error), applied: 'unknown' })
    })
  }
}
