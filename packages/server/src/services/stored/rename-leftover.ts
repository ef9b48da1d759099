import {
  type ClusterView,
  type KeyService,
  type PeerCalls,
  parsePageAnswer,
  type RepairService,
  readPage,
} from '@cassiopeia/kv'
import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  liveValueOf,
  type PageParams,
  reconcile,
  STAMP_BYTES,
  STAMP_MS_MAX,
  type StoredValue,
  unpackCells,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Leftover } from './find-leftovers'

const TIMEOUT_MS = 10_000
const NO_VALUE = Buffer.alloc(0)
/**
 * Passed to repair's call `restore`, which refuses cells if the replica's repair has progressed
 * beyond the given time. This time is late enough to disable that check, because restoring a
 * tombstone is always safe.
 */
const ANY_PROOF_MS = STAMP_MS_MAX - 1

export interface RenameParts {
  readonly store: CellStore
  readonly calls: PeerCalls
  readonly repair: Pick<RepairService, 'participant'>
  readonly keyService: Pick<KeyService, 'transact'>
}

/** Returns the new name of a key with a reserved prefix. The first two bytes become FF 01. */
export function renamedKey(key: Buffer): Buffer {
  const renamed = Buffer.from(key)
  renamed[1] = 1
  return renamed
}

/**
 * Moves the value of a *leftover*, an old key whose prefix is now reserved, to its new name. A
 * coordinator would route the old key to the wrong partition, so this function calls the replicas
 * directly, as repair does:
 *
 * 1. It reads the leftover from all replicas, and takes the newest cell.
 * 2. It stores the value under the new name, unless that name has a value.
 * 3. It gives each replica a tombstone with the stamp of the newest cell, not a new stamp. The
 *    bytes of the old key may now also name a key in a keyspace. A tombstone with a new stamp would
 *    delete that key too, because the store's look-ups ignore the partition.
 *
 * Each step can be repeated. This node deletes its own copy last, so after a failure it finds the
 * leftover again and retries.
 *
 * @throws CassioError CASSIO_REFUSED if the new name has another value; the errors of the steps.
 */
export async function renameLeftover(
  parts: RenameParts,
  view: ClusterView,
  leftover: Leftover,
  wallMs: number,
): Promise<void> {
  const { key, partition } = leftover
  const { holders, move } = view.rowOf(partition)
  if (move !== undefined || !holders.includes(view.ownIndex)) {
    throw new CassioError('CASSIO_UNAVAILABLE', 'the partition of the key is moving')
  }
  const held = await Promise.all(holders.map((seat) => readFrom(parts, view, seat, leftover)))
  const [newest] = held.flat().sort((a, b) => reconcile(b, 0, a, 0))
  if (newest === undefined) return
  const value = liveValueOf(newest, 0, wallMs)
  if (value !== undefined) await storeIfAbsent(parts, renamedKey(key), value)
  const tombstone = Buffer.alloc(cellBytes(key.length, 0))
  writeCell(tombstone, 0, key, NO_VALUE, CellFlag.tombstone, ValueKind.bytes)
  newest.copy(tombstone, CELL_STAMP_AT, CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
  const call = { epoch: view.map.epoch, partition, provenMs: ANY_PROOF_MS, cells: [tombstone] }
  for (const seat of [...holders.filter((each) => each !== view.ownIndex), view.ownIndex]) {
    await parts.repair.participant(view, seat).peer.restore(call)
  }
}

/** Reads one replica's cell of the leftover, by a scan: a look-up would ignore the partition. */
async function readFrom(
  { store, calls }: RenameParts,
  view: ClusterView,
  seat: number,
  { key, partition }: Leftover,
): Promise<Buffer[]> {
  const request: PageParams = {
    epoch: view.map.epoch,
    partitions: [partition],
    from: key,
    to: Buffer.concat([key, Buffer.alloc(1)]),
    limit: 1,
    keysOnly: false,
    packed: true,
    withHidden: true,
  }
  const page =
    seat === view.ownIndex
      ? await readPage(store, request)
      : parsePageAnswer(await calls.call(view.peers[seat], 'page', request, TIMEOUT_MS))
  return unpackCells(page.cells)
}

async function storeIfAbsent(parts: RenameParts, key: Buffer, value: StoredValue): Promise<void> {
  const isStored = await parts.keyService.transact(
    (keys) =>
      keys.update(key, (found) =>
        found === undefined
          ? { next: value, reply: true }
          : { reply: found.kind === value.kind && found.bytes.equals(value.bytes) },
      ),
    [key],
  )
  if (!isStored) throw new CassioError('CASSIO_REFUSED', 'its new name has another value')
}
