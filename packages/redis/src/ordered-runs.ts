import { type CassioError, ConsistencyLevel } from '@cassiopeia/protocol'
import type { CommandSpec } from './command'
import { forwarderFor } from './forwarding'
import { operationOf } from './multi-key-command'
import type { Request } from './protocol/plain-request'
import type { Reply } from './protocol/reply'
import { IN_ORDER, Ordering } from './protocol/reply-order'
import type { RespSession } from './resp-session'

const DELETES: ReadonlySet<string> = new Set(['del', 'unlink'])

/**
 * Finds *runs* in a pipeline: consecutive commands on different keys that must keep their order
 * (`pipeline-order.ts`), such as a bulk delete or a push to many lists. One after the other, each
 * would wait for its own Paxos round. So all but the first run as transactions, like consecutive
 * scripts: these keep their order, and are committed in batches.
 */
export class OrderedRuns {
  /** The number of the request that would continue a run. */
  private next = -1
  private lastHash = IN_ORDER
  /** Whether that request has arrived while an earlier one was in progress. */
  private isPipelined = false
  /** The newest command of a run that has had to run by itself. */
  private lastAlone: Promise<Reply> = Promise.resolve(undefined)

  constructor(private readonly session: RespSession) {}

  /** Whether the next request continues a run. It then needs the hash `IN_ORDER`, and `run`. */
  continues(spec: CommandSpec, hash: number, ordering: Ordering, request: Request): boolean {
    const { writer, gateway, level, keyspace } = this.session
    const { head, tail } = writer.order
    if (tail !== this.next || ordering === Ordering.byKey || hash === this.lastHash) return false
    this.isPipelined ||= head < tail
    const { keyService, waiters } = gateway
    if (!this.isPipelined || hash < 0 || spec.plan === undefined) return false
    // At other consistency levels DEL may be a plain write, or must reach more replicas.
    if (DELETES.has(spec.name)) return level === ConsistencyLevel.QUORUM
    // A batch stores only a key's last value, which would hide changes as a chain does.
    const { source, starts, ends } = request
    const key = Buffer.concat([keyspace.prefix, source.subarray(starts[1], ends[1])])
    return !keyService.isFollowed(key) && !waiters.has(key)
  }

  /** Call it when a command has begun. */
  onBegun(number: number, hash: number, ordering: Ordering): void {
    if (ordering === Ordering.byKey) return
    this.next = number + 1
    this.lastHash = hash
    this.isPipelined = false
  }

  run(spec: CommandSpec, args: Buffer[]): Promise<Reply> {
    const { session } = this
    const { keyService } = session.gateway
    const reply = keyService.transact(operationOf({ spec }, session, args)!, [args[0]!], {
      line: session,
      client: session,
      level: session.level,
      elsewhere: forwarderFor(session, spec, args),
    })
    return reply.catch((error: CassioError) => {
      if (error.code !== 'CASSIO_DISK_FULL' || error.applied !== 'none') throw error
      // A full disk refuses a transaction's locks, but must take what empties a key.
      const runAlone = () => spec.run(session, args)
      this.lastAlone = this.lastAlone.then(runAlone, runAlone)
      return this.lastAlone
    })
  }
}
