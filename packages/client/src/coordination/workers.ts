import { asUnknown, type CassioError, isMistake, withoutOverdue } from '@cassiopeia/protocol'
import { checkNames } from '../call-options'
import { notify } from '../events'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import { isLine, type LockLine } from './line'
import { type Held, type HoldOptions, LineMembership, type LinePorts } from './membership'
import { SharedLine } from './shared-line'
import { checkOwnValue } from './shared-value'
import { WAIT_NAMES, Wait, type WaitOptions } from './waiting'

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
  ) {}

  /**
   * Makes this program one of the workers, without waiting.
   * @param name Any value that identifies this worker in `names` and `drain`.
   */
  async join(name?: unknown, options: HoldOptions = {}): Promise<Worker> {
    const member = new LineMembership(this.client, this.key, this.ports, options)
    await member.enter({
      own: { kind: 'shared', data: name },
      isAdmitted: ({ entries }, id) => entries.some((each) => each.id === id),
    })
    const isAsked = async (): Promise<true | undefined> => {
      if (member.isReleased || member.signal.aborted) return true
      // If no node answers, the worker stays a member, and can still be asked later.
      await member.refresh().catch(() => {})
      return member.own?.isLeaving === true || undefined
    }
    // The wait fails only at `disconnect`, which also asks the worker to end.
    const end = (): void => {}
    const asked = new Wait(this.ports, {}).for(isAsked).then(end, end)
    return Object.assign(member, { asked })
  }

  /** The names of the current workers, in the order in which they joined. */
  async names(): Promise<unknown[]> {
    return readNames(this.client, this.key, this.ports)
  }

  /**
   * Asks the current workers to end, one at a time and the oldest first. Each is asked when the one
   * before has left. Workers that join meanwhile stay.
   * @returns how many have left.
   * @throws CassioError as all calls do. Workers that were already asked still end.
   */
  async drain({ onLeft, ...options }: DrainOptions = {}): Promise<number> {
    checkNames(options, WAIT_NAMES)
    const line = new SharedLine(this.client, this.key, this.ports.atomic, 'drain')
    const entries = await new Wait(this.ports, options).for(
      async () => (await line.read())?.entries ?? [],
    )
    const observer = new LineMembership(this.client, this.key, this.ports, {})
    let endedCount = 0
    for (const { id, data } of entries) {
      let isAsked = false
      const askAndPoll = async (): Promise<true | undefined> => {
        if (!isAsked) await line.edit({ ask: id })
        isAsked = true
        // Also removes a worker that died instead of leaving.
        await observer.refresh()
        return observer.entries.every((each) => each.id !== id) || undefined
      }
      await new Wait(this.ports, options).for(askAndPoll).catch((error: CassioError) => {
        throw endedCount === 0 && !isAsked && isMistake(error.code) ? error : asUnknown(error)
      })
      endedCount += 1
      notify(() => onLeft?.(data, entries.length - endedCount), undefined)
    }
    return endedCount
  }
}

/** Reads the names in a line, in order. Dead members may still be stored, but are left out. */
export async function readNames(
  client: CoordinationClient,
  key: Key,
  { session, clock }: LinePorts,
): Promise<unknown[]> {
  const { pool } = session.dispatcher()
  const line = checkOwnValue<LockLine>(await client.get(key, { consistency: 'SERIAL' }), isLine)
  // Either time may be too late, after a step of a clock. That must not hide a live member.
  const wallMs = Math.min(pool.wallMs(), pool.stampFloor(clock.monotonicMs()))
  return (line && withoutOverdue(line, wallMs))?.entries.map(({ data }) => data) ?? []
}
