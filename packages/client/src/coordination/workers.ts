import { asUnknown } from '@cassiopeia/protocol'
import { checkNames } from '../call-options'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import { isLine, keptForMs, type LockLine, updateLineEntry } from './line'
import { type Held, type HoldOptions, LineMembership, type LinePorts } from './membership'
import { checkOwnValue, SharedValue } from './shared-value'
import { WAIT_NAMES, type WaitOptions, waitFor } from './waiting'

/** One of several programs that do the same work. */
export interface Worker extends Held {
  /**
   * Resolves when this worker is asked to end. It should finish its current work and call
   * `release`.
   */
  readonly asked: Promise<void>
}

/** Options of `drain`. `waitMs` applies to each worker. */
export interface DrainOptions extends WaitOptions {
  /** Called after a worker has left, with its name from `join` and the number still to leave. */
  readonly onLeft?: ((name: unknown, left: number) => void) | undefined
}

/**
 * Programs that do the same work, and can be ended one after the other, for example for an update
 * without downtime.
 */
export class Workers {
  /** @internal */
  constructor(
    private readonly client: CoordinationClient,
    private readonly key: Key,
    private readonly ports: LinePorts,
    // Registers a worker, so that it is released when the client disconnects.
    private readonly keep: (member: LineMembership) => void,
  ) {}

  /**
   * Makes this program one of the workers, without waiting.
   * @param name Any value that identifies this worker in `names` and `drain`.
   */
  async join(name?: unknown, options: HoldOptions = {}): Promise<Worker> {
    const member = new LineMembership(this.client, this.key, this.ports, options)
    await member.enter({ kind: 'shared', data: name }, () => true)
    this.keep(member)
    const asked = waitFor(this.ports, {}, async () => {
      if (member.hasLeft || member.signal.aborted) return true
      // If no node answers, the worker stays a member, and can still be asked later.
      await member.refresh().catch(() => {})
      return member.own?.isLeaving === true || undefined
    }).then(() => {})
    return Object.assign(member, { asked })
  }

  /** The names of the current workers, in the order in which they joined. */
  async names(): Promise<unknown[]> {
    const line = await this.client.get(this.key, { consistency: 'SERIAL' })
    return (checkOwnValue<LockLine>(line, isLine)?.entries ?? []).map(({ data }) => data)
  }

  /**
   * Asks the current workers to end, one at a time and the oldest first. Each is asked when the one
   * before has left. Workers that join meanwhile stay.
   * @returns how many have left.
   * @throws CassioError as all calls do. Workers that were already asked still end.
   */
  async drain({ onLeft, ...options }: DrainOptions = {}): Promise<number> {
    checkNames(options, WAIT_NAMES)
    const line = new SharedValue<LockLine>(this.client, this.key, keptForMs, isLine)
    const entries = (await line.read())?.entries ?? []
    const observer = new LineMembership(this.client, this.key, this.ports, {})
    let endedCount = 0
    for (const { id, data } of entries) {
      await line
        .change((now) => now && updateLineEntry(now, id, { isLeaving: true }))
        .catch((error) => Promise.reject(endedCount > 0 ? asUnknown(error) : error))
      await waitFor(this.ports, options, async () => {
        // Also removes a worker that died instead of leaving.
        await observer.refresh()
        return observer.entries.every((each) => each.id !== id) || undefined
      }).catch((error) => Promise.reject(asUnknown(error)))
      endedCount += 1
      onLeft?.(data, entries.length - endedCount)
    }
    return endedCount
  }
}
