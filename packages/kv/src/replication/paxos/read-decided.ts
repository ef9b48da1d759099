import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  NO_STAMP,
  type StampText,
  setCellExpiryMs,
  type ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { KeyState } from './operations/advance'
import type { SerialService } from './serial-service'

const NOTHING = Buffer.alloc(0)

/**
 * Returns the version of a key that Paxos has decided, as a plain cell: a tombstone if the key has
 * no value. It does not wait for a transaction that has locked the key.
 *
 * @param proposed The stamp of a proposal that some replica has accepted. If the returned version
 * is older, it has been decided again under a later ballot, so the proposal can no longer take
 * effect.
 * @throws as `SerialService.run`.
 */
export async function readDecided(
  serial: Pick<SerialService, 'lookUp' | 'run'>,
  key: Buffer,
  deadlineMs: number,
  proposed: StampText = NO_STAMP,
): Promise<Buffer> {
  const agreed = await serial.lookUp(key, deadlineMs)
  if (agreed !== undefined && agreed.changed >= proposed) return cellOf(key, agreed)
  const options = { mayRepeat: true, seesLocks: true }
  const found = await serial.run(key, (keyState) => ({ result: keyState }), deadlineMs, options)
  return cellOf(key, found as KeyState)
}

/** Like `readDecided`, but waits for a transaction's lock, and ends an abandoned one. */
export async function readUnlocked(
  serial: Pick<SerialService, 'read'>,
  key: Buffer,
  deadlineMs: number,
): Promise<Buffer> {
  return cellOf(key, await serial.read(key, deadlineMs))
}

function cellOf(key: Buffer, { value, changed }: KeyState): Buffer {
  const bytes = value?.bytes ?? NOTHING
  const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
  const expiryMs = value?.expiryMs ?? 0
  const flags =
    (value === undefined ? CellFlag.tombstone : 0) | (expiryMs > 0 ? CellFlag.expires : 0)
  writeCell(cell, 0, key, bytes, flags, (value?.kind ?? 0) as ValueKind)
  if (expiryMs > 0) setCellExpiryMs(cell, 0, expiryMs)
  Buffer.from(changed, 'hex').copy(cell, CELL_STAMP_AT)
  return cell
}
