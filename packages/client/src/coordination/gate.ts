import { parseStamp } from '@cassiopeia/protocol'
import { checkNames } from '../call-options'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import type { LinePorts } from './membership'
import { checkOwnValue, siblingKey } from './shared-value'
import { WAIT_NAMES, Wait, type WaitOptions } from './waiting'

// The gate's key holds a boolean. A waiter could miss a short opening between two polls. So before
// `close` ends an opening, it stores the opening's stamp in a second key. A waiter passes if that
// stamp is later than the closed gate that it first saw.

const QUORUM = { consistency: 'QUORUM' } as const

/** A gate that programs wait at while it is closed. It is closed at first. */
export class Gate {
  /** @internal */
  constructor(
    private readonly client: CoordinationClient,
    private readonly key: Key,
    private readonly ports: LinePorts,
  ) {}

  /** Opens the gate, which lets all waiting programs pass. */
  async open(): Promise<void> {
    const { session, atomic } = this.ports
    const change = (isOpen: unknown) => (checkGateValue(isOpen) === true ? undefined : true)
    await session.calls.run('write', () => atomic.update(this.key, change, {}, true))
  }

  /** Closes the gate, so that `pass` waits again. Programs that waited while it was open still pass. */
  close(): Promise<void> {
    const { key, ports } = this
    const { calls } = ports.session
    const [client, atomic] = [calls.admit(this.client), calls.admit(ports.atomic)]
    return calls.run('write', async () => {
      const found = await client.getEntry(key, { consistency: 'SERIAL' })
      if (checkGateValue(found?.value) === false) return
      if (found !== undefined) {
        const raise = (last: unknown) =>
          isLater(found.stamp, checkOpening(last)) ? found.stamp : undefined
        await atomic.update(this.openingKey, raise, {}, true)
      }
      // If the condition fails, the gate was closed at some moment during this call.
      const when = found === undefined ? { ifAbsent: true } : { ifStamp: found.stamp }
      await client.set(key, false, {
        ...when,
        consistency: 'SERIAL',
        ttlMs: Number.POSITIVE_INFINITY,
      })
    })
  }

  /** Whether the gate is open now. */
  async isOpen(): Promise<boolean> {
    return checkGateValue(await this.client.get(this.key, QUORUM)) === true
  }

  /** Waits until the gate is open, or has been open during the wait. */
  async pass(options: WaitOptions = {}): Promise<void> {
    checkNames(options, WAIT_NAMES)
    /** Only an opening after this stamp counts. Undefined before the first poll. */
    let since: { readonly stamp: string | undefined } | undefined
    await new Wait(this.ports, options).for(async () => {
      const found = await this.client.getEntry(this.key, QUORUM)
      if (checkGateValue(found?.value) === true) return true
      since ??= { stamp: found?.stamp ?? (await this.lastOpening()) }
      if (found === undefined || found.stamp === since.stamp) return undefined
      if (isLater(await this.lastOpening(), since.stamp)) return true
      since = { stamp: found.stamp }
      return undefined
    })
  }

  private get openingKey(): Key {
    return siblingKey(this.key, ':opened')
  }

  private async lastOpening(): Promise<string | undefined> {
    return checkOpening(await this.client.get(this.openingKey, QUORUM))
  }
}

function isLater(stamp: string | undefined, other: string | undefined): boolean {
  if (stamp === undefined || other === undefined) return stamp !== undefined
  return parseStamp(stamp).compare(parseStamp(other)) > 0
}

function checkOpening(stamp: unknown): string | undefined {
  return checkOwnValue<string>(stamp, () => typeof stamp === 'string')
}

function checkGateValue(isOpen: unknown): boolean | undefined {
  return checkOwnValue<boolean>(isOpen, () => typeof isOpen === 'boolean')
}
