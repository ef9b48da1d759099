import {
  CassioError,
  cellExpiryMs,
  cellKind,
  cellValue,
  HEADER_KIND,
  isLocked,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'
import type { SerialService } from '../../replication/paxos/serial-service'
import { firstKeyOf, type GenerationPrefix, refersTo } from './generation-keys'

/**
 * Decides whether a generation is dead. A generation is the set of cells that hold the elements of
 * one large collection. The collection's key holds only a *header* that refers to the generation.
 * The generation is dead once no header refers to it. The generation's *first cell* names the key
 * that has the header. The decision takes three atomic reads:
 *
 * 1. The first cell, which names a key.
 * 2. That key. If its header refers to the generation, the generation is live.
 * 3. The first cell again. If it has not been written since step 1, the generation is dead.
 *
 * Proof. A header moves to another key only in a transaction that also writes the first cell. No
 * such transaction took place between steps 1 and 3, so at step 2 no other key had the header, and
 * the named key did not either. A header is only ever derived from the previous header, so the
 * generation will never have a header again.
 *
 * Without step 3, a RENAME between steps 1 and 2 would look like a deletion. Step 3 compares
 * stamps, because comparing the named keys would miss a RENAME there and back.
 *
 * The result of step 2 must be final. A header that has expired by this node's clock may still be
 * live on a node with a slower clock, where PERSIST could save it. So step 2 replaces an expired
 * header by a tombstone, but only once the expiry time has certainly passed.
 */

/** 'unknown': the generation has no first cell, or its collection was renamed meanwhile. */
export type Verdict =
  | { readonly state: 'live'; readonly key: Buffer; readonly header: Buffer }
  | { readonly state: 'dead' | 'unknown' }

export interface JudgeParts {
  readonly serial: Pick<SerialService, 'read' | 'run' | 'lookUpCell'>
  readonly stamper: { readonly passedMs: number }
  readonly clock: { wallMs(): number }
  /** Returns the deadline of a request that begins now. */
  readonly deadlineMs: () => number
}

export class GenerationJudge {
  constructor(private readonly parts: JudgeParts) {}

  /** @throws CassioError. */
  async judge(prefix: GenerationPrefix): Promise<Verdict> {
    const first = await this.readFirst(prefix)
    if (first.value === undefined) return { state: 'unknown' }
    const key = first.value.bytes
    const header = await this.headerUnder(key, prefix)
    if (header !== undefined) return { state: 'live', key, header }
    return { state: (await this.isUnchanged(prefix, first)) ? 'dead' : 'unknown' }
  }

  private readFirst(prefix: GenerationPrefix): Promise<KeyState> {
    return this.parts.serial.read(firstKeyOf(prefix), this.parts.deadlineMs())
  }

  private async isUnchanged(prefix: GenerationPrefix, first: KeyState): Promise<boolean> {
    return (await this.readFirst(prefix)).changed === first.changed
  }

  /** Returns the key's header; undefined if it will never again refer to the generation. */
  private async headerUnder(key: Buffer, prefix: GenerationPrefix): Promise<Buffer | undefined> {
    const { serial, stamper, deadlineMs } = this.parts
    // Avoid a Paxos round where possible. The round would rewrite the key, and so could undo a
    // write at the consistency level ONE that has not reached a majority yet.
    const agreed = await serial.lookUpCell(key, deadlineMs())
    if (agreed !== undefined) {
      const { cell } = agreed
      if (cell === undefined) return undefined
      if (!isLocked(cell, 0)) {
        const header = headerIn({ kind: cellKind(cell, 0), bytes: cellValue(cell, 0) }, prefix)
        const expiryMs = cellExpiryMs(cell, 0)
        if (header === undefined || expiryMs === 0 || expiryMs > stamper.passedMs) return header
      }
    }
    const operation = (keyState: KeyState) => this.readForGood(keyState, prefix)
    return (await serial.run(key, operation, deadlineMs(), { mayRepeat: true })) as
      | Buffer
      | undefined
  }

  /**
   * Returns the header. If the key has no value, writes a tombstone to make that final. The
   * tombstone does not count as a change for WATCH or for watches.
   */
  private readForGood({ value }: KeyState, prefix: GenerationPrefix): Effect {
    if (value !== undefined) return { result: headerIn(value, prefix) }
    const { clock, stamper } = this.parts
    if (clock.wallMs() > stamper.passedMs) {
      throw new CassioError('CASSIO_STAMP_AHEAD', "no other node has confirmed this node's clock")
    }
    return { result: undefined, isKept: true }
  }
}

/** Returns the value's bytes if it is a header of this generation. */
export function headerIn(
  { kind, bytes }: Pick<StoredValue, 'kind' | 'bytes'>,
  prefix: GenerationPrefix,
): Buffer | undefined {
  return kind === HEADER_KIND && refersTo(bytes, 0, prefix) ? bytes : undefined
}
