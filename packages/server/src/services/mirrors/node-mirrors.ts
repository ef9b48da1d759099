import { feedName, type NodeContext, type WatchLevel } from '@cassiopeia/kv'
import { Mirror } from '@cassiopeia/mirror'
import { CassioError } from '@cassiopeia/protocol'
import { nodeSource, type PrefixFilter } from './node-source'

/** A mirror (see `NodeMirrors`), and the number of callers that use it. */
interface Shared {
  readonly mirror: Mirror
  users: number
  /** The size of this mirror, as it is counted in `NodeMirrors.bytes`. */
  bytes: number
}

/**
 * The node's own mirrors: self-updating copies of the keys with a prefix. Callers with the same
 * filter and level share one mirror, which closes when its last caller leaves.
 */
export class NodeMirrors {
  private readonly shared = new Map<string, Shared>()
  private bytes = 0

  constructor(
    private readonly node: NodeContext,
    private readonly bytesMax = node.settings.memory.limits.watchValues,
  ) {
    node.budgets.meters.add({ watchValues: () => this.bytes })
  }

  /**
   * Returns a mirror, for use until `signal` fires. If the mirror's first scan fails, the mirror
   * ends with that error instead of retrying, because the caller may have another node to ask.
   */
  use(filter: PrefixFilter, signal: AbortSignal, level: WatchLevel): Mirror {
    const name = feedName({ filter, level })
    const shared = this.shared.get(name) ?? this.open(name, filter, level)
    shared.users += 1
    const release = () => {
      shared.users -= 1
      if (shared.users === 0) void shared.mirror.close()
    }
    if (signal.aborted) release()
    else signal.addEventListener('abort', release)
    return shared.mirror
  }

  private open(name: string, filter: PrefixFilter, level: WatchLevel): Shared {
    const { timers, time } = this.node.transport
    const clock = { monotonicMs: () => time.refresh(), wallMs: () => this.node.wallMs() }
    const mirror: Mirror = new Mirror(
      nodeSource(this.node, filter, level),
      { clock, timers },
      {
        bytesMax: Number.POSITIVE_INFINITY,
        onChange: () => this.count(shared),
        onProblem: (error) => {
          if (!mirror.isComplete) void mirror.close(error)
        },
        onEnd: () => {
          this.shared.delete(name)
          this.bytes -= shared.bytes
        },
      },
    )
    const shared: Shared = { mirror, users: 0, bytes: 0 }
    this.shared.set(name, shared)
    return shared
  }

  /** Updates `bytes`. @throws CassioError CASSIO_REFUSED above the limit; this ends the mirror. */
  private count(shared: Shared): void {
    const { bytes } = shared.mirror
    this.bytes += bytes - shared.bytes
    shared.bytes = bytes
    if (this.bytes <= this.bytesMax) return
    const message = `the values that this node keeps for watches exceed ${this.bytesMax} bytes`
    const advice = 'Use a longer prefix, another node, or client.mirror() of the SDK.'
    throw new CassioError('CASSIO_REFUSED', message, { advice })
  }
}
