import { editLine, encodeValue, type LineEdit, type SerialAnswer } from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { conditionalReceipt, entryOf, publicStamp } from '../atomic/conditions'
import type { Entry } from '../dispatch/answers'
import { encodeKey, type Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import { isLine, keptForMs, type LockLine } from './line'
import { SharedValue } from './shared-value'

/**
 * A line is a lock's queue of holders and waiters (its members). Members send edits, and a node
 * applies them. So edits never conflict, and take effect in arrival order.
 */
export class SharedLine extends SharedValue<LockLine> {
  constructor(
    client: CoordinationClient,
    key: Key,
    private readonly atomic: Pick<AtomicCalls, 'run'>,
    /** The id of this member's entry. */
    private readonly member: string,
  ) {
    super(client, key, keptForMs, isLine)
  }

  /** Of a long line, this reads only an excerpt: the front, and the member's own entry. */
  override async read(): Promise<LockLine | undefined> {
    const command = { do: 'get', member: this.member } as const
    const { found, stamp } = await this.atomic.run(encodeKey(this.key), command, {})
    this.see(found && (entryOf(found, publicStamp(stamp), false) as Entry<LockLine>))
    this.isUnsure = false
    return this.latest
  }

  /**
   * Applies an edit. `latest` (the cached line) may be out of date afterwards, but includes any
   * edit other than a heartbeat or a leave after `readIfUnsure`.
   * @returns the stamp of the change; undefined if the edit changes nothing.
   * @throws CassioError as `change` does.
   */
  async edit(edit: LineEdit): Promise<string | undefined> {
    const command = { do: 'line', edit: encodeValue(edit).bytes } as const
    if (!this.isUnsure && editLine(this.latest, edit) === this.latest) return undefined
    let answer: SerialAnswer | undefined
    const { applied, stamp, current } = await this.settle(async () => {
      answer = await this.atomic.run(encodeKey(this.key), command, {})
      return conditionalReceipt(answer)
    })
    if (applied) {
      const isUpkeep = 'beat' in edit || 'leave' in edit
      if (answer?.isAlone === true) this.see({ value: editLine(undefined, edit)!, stamp })
      else if (!isUpkeep) this.isUnsure = true
      return stamp
    }
    if (answer !== undefined) this.see(current as Entry<LockLine> | undefined)
    // No node has made the edit. Fall back to a conditional write, which is skipped if the edit
    // would change nothing.
    return (await this.change((line) => editLine(line, edit))).stamp
  }
}
