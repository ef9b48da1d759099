import {
  CassioError,
  checkSizes,
  decodeValue,
  EXPIRY_MS_MAX,
  editLine,
  encodeValue,
  invariant,
  KeyMap,
  keptForMs,
  type LineEdit,
  type LockLine,
  type LockLineEntry,
  momentOf,
  type SerialAnswer,
  type StampText,
  ValueKind,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'
import { found } from '../../replication/paxos/operations/commands'

/**
 * Changes the *line* of a lock, its queue of holder and waiters
 * (`protocol/src/values/lock-line.ts`), in the order in which the calls arrive. If clients changed
 * the line with conditional writes instead, a distant client would always lose to nearer ones.
 *
 * A caller's fencing token is the time part ("moment") of the stamp with which it joined the line.
 * All operations of a Paxos round share that moment, and tokens must differ. So a round may have at
 * most one join. Joins of a key wait for each other here, and a join moves to the next round if the
 * current round may already have a join.
 */

export interface LineEditOptions {
  readonly wallMs: number
  readonly valueBytesMax: number
}

/** Runs an atomic operation on the key, with the call's id and deadline. */
export type RunOnKey = (
  operation: (keyState: KeyState, stamp: StampText) => Effect,
) => Promise<unknown>

const NEXT_ROUND: SerialAnswer = Object.freeze({ applied: false })

export class LineEdits {
  /** By key: resolves when the latest join has ended. The calls' deadlines bound the wait. */
  private readonly joins = new KeyMap<Promise<unknown>>()
  /** The stamp of the latest edit after which its round certainly has no join yet. */
  private beforeJoin: StampText | undefined

  /** @throws CassioError CASSIO_INVALID, CASSIO_VALUE_TOO_LARGE, and the errors of `run`. */
  async carryOut(key: Buffer, encoded: Buffer, options: LineEditOptions, run: RunOnKey) {
    const edit = parseEdit(encoded)
    let creationStamp: StampText | undefined
    const operation = (keyState: KeyState, stamp: StampText): Effect => {
      const { changed, value } = keyState
      const mayFollowJoin = momentOf(changed) === momentOf(stamp) && changed !== this.beforeJoin
      if ('join' in edit && mayFollowJoin) return { result: NEXT_ROUND }
      const before = value && parseLine(value.kind, value.bytes)
      const after = before === null ? before : editLine(before, edit)
      if (after === before) return { result: found(keyState, false) }
      const next = after ? storedLine(key, after, options) : null
      if (!('join' in edit) && !mayFollowJoin) this.beforeJoin = stamp
      if (before === undefined) creationStamp = stamp
      return { next, result: { applied: true, stamp } satisfies SerialAnswer }
    }
    const repeat = async (): Promise<SerialAnswer> => {
      for (;;) {
        const answer = (await run(operation)) as SerialAnswer
        if (answer === NEXT_ROUND) continue
        return answer.applied && answer.stamp === creationStamp
          ? { ...answer, isAlone: true }
          : answer
      }
    }
    return 'join' in edit ? this.inTurn(key.toString('latin1'), repeat) : repeat()
  }

  private async inTurn(name: string, join: () => Promise<SerialAnswer>): Promise<SerialAnswer> {
    const joined = this.joins.get(name)?.then(join) ?? join()
    const ended = joined.catch(() => {})
    this.joins.set(name, ended)
    await ended
    invariant(this.joins.has(name), 'a key is listed until its last join has ended')
    if (this.joins.get(name) === ended) this.joins.delete(name)
    return joined
  }
}

function storedLine(key: Buffer, line: LockLine, { wallMs, valueBytesMax }: LineEditOptions) {
  const { kind, bytes } = encodeValue(line)
  checkSizes(key, bytes, kind, valueBytesMax)
  return { kind, bytes, expiryMs: Math.min(Math.ceil(wallMs + keptForMs(line)), EXPIRY_MS_MAX) }
}

/** @returns null if the key is used for something else. */
function parseLine(kind: ValueKind, bytes: Buffer): LockLine | null {
  const line = decoded(kind, bytes) as Partial<LockLine>
  return Array.isArray(line.entries) && line.entries.every(isEntry) ? (line as LockLine) : null
}

/** The edits `beat` (a heartbeat) and `leave` have only an id, so they never exceed this size. */
const UPKEEP_BYTES_MAX = 128

/** Whether an edit can only keep or remove an entry that the line has already. */
export function isBeatOrLeave(encoded: Buffer): boolean {
  if (encoded.length > UPKEEP_BYTES_MAX) return false
  const { join, beat, leave } = decoded(ValueKind.messagePack, encoded)
  return join === undefined && typeof (beat ?? leave) === 'string'
}

function parseEdit(encoded: Buffer): LineEdit {
  const { join, beat, leave } = decoded(ValueKind.messagePack, encoded)
  if (isEntry(join)) return { join }
  if (typeof beat === 'string') return { beat }
  if (typeof leave === 'string') return { leave }
  throw new CassioError('CASSIO_INVALID', "the change of a lock's line is malformed")
}

function isEntry(given: unknown): given is LockLineEntry {
  const { id, ttlMs, beat } = Object(given) as Partial<LockLineEntry>
  return typeof id === 'string' && Number.isFinite(ttlMs) && ttlMs! > 0 && Number.isFinite(beat)
}

/** Returns the fields of a value; none if it is damaged. */
function decoded(kind: ValueKind, bytes: Buffer): Readonly<Record<string, unknown>> {
  try {
    return Object(decodeValue(kind, bytes))
  } catch {
    return {}
  }
}
