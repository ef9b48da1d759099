import {
  CassioError,
  decodeValue,
  encodeValue,
  type LineEdit,
  type LockLine,
  type LockLineEntry,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'

interface Known {
  readonly value: StoredValue
  readonly line: LockLine | null
}

/**
 * Converts between a lock's line and its stored value. A line of thousands takes a millisecond
 * each way. So the latest lines are remembered, and a Paxos round encodes only its last edit.
 */
export class LineCodec {
  private encoded: Known | undefined
  /** Polls still find this version while a round writes the next. */
  private stored: Known | undefined

  /** @returns null if the key is used for something else. */
  decode(value: StoredValue): LockLine | null {
    if (this.encoded?.value === value) return this.encoded.line
    this.stored = [this.stored, this.encoded].find(
      (known) => known?.value.kind === value.kind && known.value.bytes.equals(value.bytes),
    ) ?? { value, line: parseLine(value) }
    return this.stored.line
  }

  /** Returns a value whose bytes are made when they are first needed. */
  encode(line: LockLine, expiryMs: number): StoredValue {
    let bytes: Buffer | undefined
    const value = {
      kind: ValueKind.messagePack,
      expiryMs,
      get bytes() {
        bytes ??= encodeValue(line).bytes
        return bytes
      },
    }
    this.encoded = { value, line }
    return value
  }
}

/** @throws CassioError CASSIO_INVALID. */
export function parseEdit(encoded: Buffer): LineEdit {
  const { join, beat, leave, ask, arrive, round, pass } = decoded(ValueKind.messagePack, encoded)
  if (isEntry(join)) return { join }
  if (typeof beat === 'string') return { beat }
  if (typeof leave === 'string') return { leave }
  if (typeof ask === 'string') return { ask }
  if (isEntry(arrive) && typeof round === 'number') return { arrive, round }
  if (typeof pass === 'number' && pass >= 1) return { pass }
  throw new CassioError('CASSIO_INVALID', "the change of a lock's line is malformed")
}

function parseLine({ kind, bytes }: StoredValue): LockLine | null {
  const line = decoded(kind, bytes) as Partial<LockLine>
  return Array.isArray(line.entries) && line.entries.every(isEntry) ? (line as LockLine) : null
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
