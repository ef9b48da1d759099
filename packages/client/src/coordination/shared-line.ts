import {
  type CassioError,
  editLine,
  encodeValue,
  type LineEdit,
  type SerialAnswer,
} from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { conditionalReceipt, entryOf, publicStamp } from '../atomic/conditions'
import { isUnknownToNode } from '../atomic/counters'
import type { Entry } from '../dispatch/answers'
import { encodeKey, type Key } from '../keys/keys'
import type { CoordinationClient } from './coordination-client'
import { JoinWindow } from './join-window'
import { isLine, keptForMs, type LockLine } from './line'
import { SharedValue } from './shared-value'

const WINDOWS = new WeakMap<CoordinationClient, JoinWindow>()

/**
 * A line is a lock's queue of holders and waiters (its members). Each member edits only its own
 * entry, and a node applies the edit. So edits never conflict, and take effect in arrival order.
 */
export class SharedLine extends SharedValue<LockLine> {
  private lacksLineCommand = false
  private readonly window: JoinWindow

  constructor(
    client: CoordinationClient,
    key: Key,
    private readonly atomic: Pick<AtomicCalls, 'run'>,
    /** The id of this member's entry. */
    private readonly member: string,
  ) {
    super(client, key, keptForMs, isLine)
    this.window = WINDOWS.get(client) ?? new JoinWindow()
    WINDOWS.set(client, this.window)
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
   * Applies a member's join, heartbeat or leave. After a join, `latest` (the cached line) includes
   * the new entry. After other edits `latest` may be out of date.
   * @returns the stamp of the change; undefined if the line has no such entry.
   * @throws CassioError as `change` does.
   */
  edit(edit: LineEdit): Promise<string | undefined> {
    if (!('join' in edit)) return this.apply(edit)
    return this.window.run(encodeKey(this.key), () => this.apply(edit))
  }

  private async apply(edit: LineEdit): Promise<string | undefined> {
    const command = { do: 'line', edit: encodeValue(edit).bytes } as const
    // Let a node apply the edit, unless the last write's outcome is unknown and this is a join. A
    // join must then read the line first, whereas a heartbeat or leave is safe to repeat.
    if (!this.lacksLineCommand && !(this.isUnsure && 'join' in edit)) {
      if (!this.isUnsure && editLine(this.latest, edit) === this.latest) return undefined
      let answer: SerialAnswer | undefined
      const { applied, stamp, current } = await this.settle(async () => {
        try {
          answer = await this.atomic.run(encodeKey(this.key), command, {})
          return conditionalReceipt(answer)
        } catch (error) {
          this.lacksLineCommand = isUnknownToNode(error)
          if (!this.lacksLineCommand || (error as CassioError).applied !== 'none') throw error
          return { applied: false, stamp: '' }
        }
      })
      if (applied) {
        if (answer?.isAlone === true) this.see({ value: editLine(undefined, edit)!, stamp })
        else if ('join' in edit) await this.readAfterWrite()
        return stamp
      }
      if (answer !== undefined) this.see(current as Entry<LockLine> | undefined)
    }
    // No node has made the edit. Fall back to a conditional write, which is skipped if the edit
    // would change nothing.
    return (await this.change((line) => editLine(line, edit))).stamp
  }

  private async readAfterWrite(): Promise<void> {
    this.isUnsure = true
    await this.read()
  }
}
