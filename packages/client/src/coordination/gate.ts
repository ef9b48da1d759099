import { checkNames } from '../call-options'
import type { Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import type { LinePorts } from './membership'
import { checkOwnValue } from './shared-value'
import { WAIT_NAMES, type WaitOptions, waitFor } from './waiting'

/** A gate that programs wait at while it is closed. It is closed at first. */
export class Gate {
  /** @internal */
  constructor(
    private readonly client: CoordinationClient,
    private readonly key: Key,
    private readonly ports: LinePorts,
  ) {}

  /** Opens the gate, which lets all waiting programs pass. */
  open(): Promise<void> {
    return this.setOpen(true)
  }

  /** Closes the gate, so that `pass` waits again. */
  close(): Promise<void> {
    return this.setOpen(false)
  }

  /** Whether the gate is open now. */
  async isOpen(): Promise<boolean> {
    return checkGateValue(await this.client.get(this.key, { consistency: 'QUORUM' })) === true
  }

  /** Waits until the gate is open. */
  async pass(options: WaitOptions = {}): Promise<void> {
    checkNames(options, WAIT_NAMES)
    await waitFor(this.ports, options, async () => (await this.isOpen()) || undefined)
  }

  private async setOpen(wanted: boolean): Promise<void> {
    const change = (isOpen: unknown) => (checkGateValue(isOpen) === wanted ? undefined : wanted)
    await this.ports.atomic.update(this.key, change, {}, true)
  }
}

function checkGateValue(isOpen: unknown): boolean | undefined {
  return checkOwnValue<boolean>(isOpen, () => typeof isOpen === 'boolean')
}
