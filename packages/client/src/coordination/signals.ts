import { checkNames } from '../call-options'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import type { LinePorts } from './membership'
import { checkOwnValue } from './shared-value'
import { WAIT_NAMES, Wait, type WaitOptions } from './waiting'

const NEXT_NAMES = new Set([...WAIT_NAMES, 'after'])

/** Options of `next`. */
export interface NextOptions extends WaitOptions {
  /** The `count` of the last occurrence that you have seen. Default: the present count. */
  readonly after?: number | undefined
}

/** The latest occurrence of an event. */
export interface SignalledEvent<Details = unknown> {
  /** How many times the event has occurred. */
  readonly count: number
  /** The value that was passed to `signal`. */
  readonly details?: Details
}

/**
 * An event that can occur again and again. If it occurs several times in quick succession, waiting
 * programs may see only the latest.
 */
export class Signals {
  /** @internal */
  constructor(
    private readonly client: CoordinationClient,
    private readonly key: Key,
    private readonly ports: LinePorts,
  ) {}

  /**
   * Signals the event.
   * @returns how many times it has occurred.
   */
  async signal(details?: unknown): Promise<number> {
    const change = (latest: unknown) => {
      const { count } = checkEventValue(latest)
      return { count: count + 1, ...(details !== undefined && { details }) }
    }
    const { session, atomic } = this.ports
    const next = await session.calls.run('write', () =>
      atomic.update<SignalledEvent>(this.key, change, {}, true),
    )
    return next!.count
  }

  /** The latest occurrence; its `count` is 0 when there was none. */
  async latest<Details = unknown>(): Promise<SignalledEvent<Details>> {
    const options = { consistency: 'QUORUM' } as const
    return checkEventValue(await this.client.get(this.key, options)) as SignalledEvent<Details>
  }

  /** Waits until the event has occurred more than `after` times. Default: until it occurs again. */
  async next<Details = unknown>(options: NextOptions = {}): Promise<SignalledEvent<Details>> {
    checkNames(options, NEXT_NAMES)
    let { after } = options
    let seen = 0
    return new Wait(this.ports, options).for(async () => {
      const latest = await this.latest<Details>()
      after ??= latest.count
      // The count begins again if the key is deleted.
      if (latest.count < seen) after -= seen
      seen = latest.count
      return latest.count > after ? latest : undefined
    })
  }
}

function checkEventValue(latest: unknown): SignalledEvent {
  return (
    checkOwnValue<SignalledEvent>(latest, ({ count }) => Number.isInteger(count)) ?? { count: 0 }
  )
}
