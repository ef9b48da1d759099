import type { Ports } from '@cassiopeia/env'
import {
  checkSizes,
  editLine,
  encodeValue,
  errorOfRepeat,
  filterLine,
  type LockLine,
  type LockLineEntry,
  type Moment,
  momentOf,
  type SerialAnswer,
  type StampText,
  updateLineEntry,
  withoutOverdue,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'
import { found } from '../../replication/paxos/operations/commands'
import type { OperationOptions, SerialService } from '../../replication/paxos/serial-service'
import { expiryOf, LineSweeper } from './dead-entries'
import { LineCodec, parseEdit } from './line-codec'
import { LineJoins, NEXT_WAVE, type Turn } from './line-joins'

/**
 * Changes the *line* of a lock, its queue of holder and waiters
 * (`protocol/src/values/lock-line.ts`), in the order in which the calls arrive. If clients changed
 * the line with conditional writes instead, a distant client would always lose to nearer ones.
 *
 * - `line-joins.ts` keeps joins in order until a Paxos round takes them.
 * - `dead-entries.ts` removes the entries of members that have died.
 * - `line-reads.ts` answers the polls of waiters.
 *
 * A member's fencing token is the time part ("moment") of the stamp in the answer to its join. All
 * operations of a round share one moment, but tokens must differ. So the last join of a wave gets
 * the round's moment, and the others get the moments just below it. A token always lies above the
 * moment of the key's change before the round, and never above the round's own. Hence tokens rise
 * from round to round, also beside SDKs that use the round's moment. A join that finds no such
 * moment left waits for the next wave.
 */

export interface LineEditsParts {
  readonly serial: Pick<SerialService, 'run'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly valueBytesMax: () => number
}

export interface LineCall {
  readonly token: StampText
  readonly isRepeat: boolean
  readonly deadlineMs: number
}

/** What an edit knows besides the line. */
interface Round {
  readonly stamp: StampText
  /** No fencing token of this key is higher. A join raises it. */
  fence: Moment
  /** The size of the encoded line, or a little more. A join raises it. */
  bytes: number
}

/** Returns the new line, or `line` itself to change nothing. `answer` replaces the usual one. */
type Change = (
  line: LockLine | undefined,
  round: Round,
) => { readonly line: LockLine | undefined; readonly answer?: SerialAnswer }

/** The time limit for removing dead entries. */
const SWEEP_MS = 5_000
/** More than an entry grows by `fence`, `seen` and a rising `beat`. */
const ENTRY_GROWTH_BYTES = 64
const FENCE = /^[0-9a-f]{16}$/

export class LineEdits {
  readonly codec = new LineCodec()
  private readonly joins = new LineJoins()
  private readonly sweeper: LineSweeper
  /** As the latest edit has left it. A round runs its operations without a break. */
  private latest: Round | undefined

  constructor(private readonly parts: LineEditsParts) {
    this.sweeper = new LineSweeper(parts.ports, (key, isDead) => {
      const change: Change = (line) => ({
        line: line && filterLine({ ...line }, (each) => !isDead(each)),
      })
      return this.run(key, change, parts.ports.clock.monotonicMs() + SWEEP_MS, { mayRepeat: true })
    })
  }

  /** @throws CassioError CASSIO_INVALID, CASSIO_VALUE_TOO_LARGE, and as `SerialService.run`. */
  async carryOut(key: Buffer, encoded: Buffer, call: LineCall): Promise<SerialAnswer> {
    const edit = parseEdit(encoded)
    const { token, isRepeat, deadlineMs } = call
    const tokens = [token]
    if (!('join' in edit)) {
      // A second heartbeat does no harm. So it takes no space in the key's record of operations.
      const options = 'beat' in edit ? { mayRepeat: true, isRepeat } : { tokens, isRepeat }
      const change: Change = (line, round) => {
        const edited = editLine(line, edit)
        if ('arrive' in edit && edited !== line) this.makeRoom(key, edited!, encoded.length, round)
        return { line: edited }
      }
      return this.run(key, change, deadlineMs, options)
    }
    // A retry finds its entry in the line, even if a crowd has pushed its token out of the record.
    const join = (turn: Turn, untilMs: number) =>
      this.run(key, this.joining(key, edit.join, encoded.length, turn), untilMs, { tokens })
    return this.joins.add(key.toString('latin1'), token, deadlineMs, join).catch((error) => {
      throw isRepeat ? errorOfRepeat(error) : error
    })
  }

  close(): void {
    this.sweeper.close()
  }

  private joining(key: Buffer, given: LockLineEntry, givenBytes: number, turn: Turn): Change {
    return (line, round) => {
      const own = line?.entries.find(({ id }) => id === given.id)
      const moment = momentOf(round.stamp)
      const answerWith = (fence: Moment) => ({
        applied: true,
        stamp: fence + round.stamp.slice(fence.length),
        ...(line === undefined && { isAlone: true }),
      })
      const isPlaced = own !== undefined || (turn.isDue() && round.fence < moment)
      turn.setPlaced(isPlaced)
      if (!isPlaced) return { line, answer: NEXT_WAVE }
      if (own !== undefined) {
        // An earlier attempt has joined. If its token is unknown, the SDK replaces the entry.
        if (typeof own.fence !== 'string' || !FENCE.test(own.fence)) return { line }
        const renewed = updateLineEntry(line!, own.id, { beat: own.beat + 1 })
        return { line: renewed, answer: answerWith(own.fence) }
      }
      const [lowest, wanted] = [plus(round.fence, 1), plus(moment, -turn.behind)]
      round.fence = wanted > lowest ? wanted : lowest
      const { seen: _, ...entry } = { ...given, fence: round.fence }
      const joined = { ...line, entries: [...(line?.entries ?? []), entry] }
      this.makeRoom(key, joined, givenBytes, round)
      return { line: joined, answer: answerWith(round.fence) }
    }
  }

  /** Only new entries are refused, so that the members of a full line can still renew and leave. */
  private makeRoom(key: Buffer, joined: LockLine, givenBytes: number, round: Round): void {
    round.bytes += givenBytes + ENTRY_GROWTH_BYTES
    if (round.bytes <= this.parts.valueBytesMax()) return
    const { kind, bytes } = encodeValue(withoutOverdue(joined, this.wallMs))
    checkSizes(key, bytes, kind, this.parts.valueBytesMax())
  }

  private async run(key: Buffer, change: Change, deadlineMs: number, options: OperationOptions) {
    let report = () => {}
    const operation = (keyState: KeyState, stamp: StampText): Effect => {
      const { changed, value } = keyState
      const before = value && this.codec.decode(value)
      const isNext = this.latest?.stamp === changed && momentOf(changed) === momentOf(stamp)
      const round = isNext
        ? { ...this.latest!, stamp }
        : { stamp, fence: momentOf(changed), bytes: value?.bytes.length ?? 0 }
      report = before ? () => {} : () => this.sweeper.note(key, undefined)
      if (before === null) return { result: found(keyState, false) }
      const { line: edited, answer } = change(before, round)
      if (edited === before) return { result: answer ?? found(keyState, false) }
      const { wallMs } = this
      const line = edited && withoutOverdue(edited, wallMs)
      this.latest = round
      report = () => this.sweeper.note(key, line)
      const next = line ? this.codec.encode(line, expiryOf(line, wallMs)) : null
      return { next, result: answer ?? ({ applied: true, stamp } satisfies SerialAnswer) }
    }
    const answer = await this.parts.serial.run(key, operation, deadlineMs, options)
    report()
    return answer as SerialAnswer
  }

  private get wallMs(): number {
    return this.parts.ports.clock.wallMs()
  }
}

function plus(moment: Moment, count: number): Moment {
  return (BigInt(`0x${moment}`) + BigInt(count)).toString(16).padStart(moment.length, '0')
}
