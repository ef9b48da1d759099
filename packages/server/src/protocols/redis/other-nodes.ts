import { type Ports, sleep } from '@cassiopeia/env'
import { CassioError, type ControlMethod, errorToWire } from '@cassiopeia/protocol'
import { usesShortcut } from '../../base/common/shortcuts'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { SerialService } from '../../replication/paxos/serial-service'
import { NotForwarded } from '../../replication/transactions/forwarding'

/** PUBLISH waits this long for the other nodes. Subscribers of slower nodes are not counted. */
const ASK_ALL_MS = 1_000
/** Errors of the call or of the other node itself. They say nothing about the change. */
const IN_DOUBT: ReadonlySet<string> = new Set([
  ...['CASSIO_CONNECTION', 'CASSIO_CLOSED', 'CASSIO_TIMEOUT'],
  ...['CASSIO_PROTOCOL', 'CASSIO_INTERNAL'],
])
/** Nodes of earlier releases report this as not applied, although the change is done by then. */
const ANSWER_REFUSED = 'too many answers are waiting to be read'

/** Calls to other nodes on behalf of Redis clients. */
export class OtherNodes {
  private readonly passesOn: boolean

  constructor(
    private readonly calls: PeerCalls,
    private readonly serial: SerialService,
    private readonly view: () => ClusterView | undefined,
    private readonly nowMs: () => number,
    private readonly ports: Pick<Ports, 'timers' | 'tuning'>,
  ) {
    this.passesOn = usesShortcut(ports, 'transactions.pass-on')
  }

  /**
   * Calls a method on all other nodes.
   * @returns the results of those that answered in time.
   */
  async askAll(method: ControlMethod, params: unknown): Promise<readonly unknown[]> {
    const peers = this.view()?.peers.filter((peer) => peer?.isUsable && peer.isSerial) ?? []
    const ask = (peer: PeerLink | undefined) => this.calls.call(peer!, method, params, ASK_ALL_MS)
    const ended = await Promise.allSettled(peers.map(ask))
    return ended.flatMap((end) => (end.status === 'fulfilled' ? [end.value] : []))
  }

  /**
   * Forwards a change to the node that executes changes of contended keys.
   * @param bytes Roughly the size of `params`.
   * @returns undefined if that is this node, or if the other one cannot be asked. The promise
   *   rejects with `NotForwarded` if nothing was changed, and otherwise with an unknown outcome.
   */
  askMeetingNode(
    method: 'resp' | 'transaction',
    params: unknown,
    deadlineMs: number,
    bytes: number,
  ): Promise<unknown> | undefined {
    const node = this.passesOn ? this.serial.meetingNode : undefined
    // Nodes of an earlier release lack some commands, functions for scripts, and clients'
    // transactions.
    if (node?.knowsGroups !== true) return undefined
    if (!node.hasBudgetFor(bytes)) return undefined
    const leftMs = deadlineMs - this.nowMs()
    if (leftMs < 1) return undefined
    return this.calls.call(node, method, params, leftMs).catch(async (error: CassioError) => {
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
