/**
 * Receipts keep the answer to a forwarded call, whose node (the *runner*) may die after the commit.
 * A receipt is a hidden key, which holds the number of a call, and that call's answer or nothing.
 *
 * 1. The client's node names a receipt key that none of its calls is using, and a new number.
 * 2. If the runner's transaction changes anything, it also writes the number and the answer to the
 *    receipt. It declines if the receipt already has this number, or a higher one.
 * 3. If the outcome is unknown, the client's node *settles* the receipt, by one atomic operation.
 *    Either the receipt has the answer, or it becomes *void*: it gets the number without an answer.
 *    The runner's transaction can then never commit, so the client's node may run the call itself.
 *
 * A key is used again once its call has a known outcome, so steady load leaves no garbage. Only the
 * process that has named a key uses it, so the key's numbers rise. The keys of a process that has
 * ended expire. An expired receipt looks unused, so both nodes stop trusting a receipt long before.
 *
 * Rejected: running such calls on the client's node. If the home spans datacenters, the competing
 * rounds of several nodes time out even in a healthy cluster.
 */
import { sleep } from '@cassiopeia/env'
import {
  CassioError,
  inKeyspace,
  KEY_KINDS,
  keyspaceIdOfKey,
  kindOfKey,
  pack,
  type StoredValue,
  unpack,
  ValueKind,
} from '@cassiopeia/protocol'
import type { TransportPorts } from '../../base/transport/transport-ports'
import type { SerialWrites } from '../../replication/coordinator/plain-operations'
import { NotForwarded } from '../../replication/paxos/forwarder'
import type { HomeRequest } from '../../replication/paxos/home/home'
import { changedIn } from '../../replication/paxos/home/home-call'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'
import { all, KeyFailure } from '../../replication/transactions/two-phase-commit'
import type { AtomicKeys } from './transaction-keys'

export interface Receipt {
  readonly key: Buffer
  readonly number: number
  readonly expiryMs: number
}

export interface ReceiptsParts extends Pick<TransportPorts, 'time' | 'timers'> {
  readonly serial: () => SerialWrites
  readonly wallMs: () => number
}

const PREFIX = Buffer.from(KEY_KINDS.receipt.prefix, 'latin1')
const NUMBER_BYTES = 6
/** A receipt's time to live. Its first half exceeds any timeout, and its second any clock skew. */
const KEPT_MS = 3_600_000
/** The most unused keys that a node remembers. Further ones are left to expire. */
const FREE_MAX = 4_096
/** How long a node goes on settling after the call's deadline, if it reaches a majority. */
const SETTLING_MS_MAX = 30_000
const ATTEMPT_MS = 5_000
const RETRY_PAUSE_MS = 100

export class Receipts {
  /** The last parts of the keys that no call is using. */
  private readonly free: Buffer[] = []
  private lastNumber = 0

  constructor(private readonly parts: ReceiptsParts) {}

  /**
   * Forwards a call with a receipt.
   * @param send Returns and rejects as `Forwarder.runOnce` does, and so does this method. The
   *   outcome stays unknown only if the receipt cannot be settled.
   */
  forward(
    request: HomeRequest<unknown>,
    send: (receipt: Receipt) => Promise<unknown> | undefined,
  ): Promise<unknown> | undefined {
    const { serial, wallMs } = this.parts
    const { keys, keyspaceId = 0 } = request
    const name = this.free.pop() ?? Buffer.from(serial().newToken(), 'hex')
    const release = () => {
      if (this.free.length < FREE_MAX) this.free.push(name)
    }
    // The receipt lies in the keys' keyspace, and so has the same home.
    const id = keys.length > 0 ? keyspaceIdOfKey(keys[0]!) : keyspaceId
    this.lastNumber += 1
    const receipt = {
      key: inKeyspace(id, Buffer.concat([PREFIX, name])),
      number: this.lastNumber,
      expiryMs: Math.floor(wallMs()) + KEPT_MS,
    }
    const answered = send(receipt)?.catch((error) => {
      if (error instanceof NotForwarded) throw error
      return this.recover(receipt, request, error)
    })
    if (answered === undefined) release()
    answered?.then(release, (error) => error instanceof NotForwarded && release())
    return answered
  }

  /**
   * Step 2, within the runner's transaction.
   * @throws CassioError if the receipt is void or too old, or the answer is too large for a value.
   */
  store(keys: AtomicKeys, receipt: Receipt, answer: unknown): void {
    keys.update(receipt.key, (found) => {
      if (isUsed(receipt, found) || !isTrusted(receipt, this.parts.wallMs())) {
        throw new CassioError('CASSIO_ABORTED', "the client's node has given the call up")
      }
      return { next: receiptValue(receipt, pack(answer)), reply: undefined }
    })
  }

  /**
   * Returns the answer that the runner has stored. This may take longer than the call's deadline,
   * because the runner's locks must be resolved first. A late answer is better than a lost one.
   * @throws NotForwarded if the receipt is void; `doubt` if it cannot be settled.
   */
  private async recover(receipt: Receipt, request: HomeRequest<unknown>, doubt: Error) {
    const { time, timers } = this.parts
    const serial = this.parts.serial()
    let answer: unknown
    for (;;) {
      const deadlineMs = time.refresh() + ATTEMPT_MS
      try {
        answer ??= await this.settle(receipt, deadlineMs)
        if (answer === undefined) break
        await this.awaitChanges(changedIn(answer), { ...request, deadlineMs })
        return answer
      } catch (error) {
        const { code } = (error instanceof KeyFailure ? error.reason : error) as CassioError
        const extraMs = serial.isReachable(receipt.key) ? SETTLING_MS_MAX : 0
        if (code === 'CASSIO_CLOSED' || time.refresh() >= request.deadlineMs + extraMs) throw doubt
      }
      await sleep(timers, RETRY_PAUSE_MS)
    }
    throw isTrusted(receipt, this.parts.wallMs()) ? new NotForwarded(true) : doubt
  }

  /** Step 3. @returns undefined if the receipt is void. @throws as `SerialService.run`. */
  private async settle(receipt: Receipt, deadlineMs: number): Promise<unknown> {
    const operation = ({ value }: KeyState): Effect =>
      isUsed(receipt, value)
        ? { result: Buffer.from(value!.bytes.subarray(NUMBER_BYTES)) }
        : { next: receiptValue(receipt, Buffer.alloc(0)), result: Buffer.alloc(0) }
    const options = { mayRepeat: true, comesBack: false }
    const found = this.parts.serial().run(receipt.key, operation, deadlineMs, options)
    const packed = (await found) as Buffer
    return packed.length === 0 ? undefined : unpack(packed)
  }

  /**
   * Waits until the client's reads show the changes. The runner may have left the keys locked, and
   * has not sent their cells to the client's datacenter (rule 2 of `home.ts`).
   */
  private async awaitChanges(keys: readonly Buffer[], request: HomeRequest<unknown>) {
    const serial = this.parts.serial()
    const read = async ({ key }: { key: Buffer }) =>
      void (await serial.read(key, request.deadlineMs))
    const changed = keys.map((key) => ({ key }))
    await serial.runFor({ ...request, keys, mayRunElsewhere: true }, () => all(changed, read))
  }
}

export function isReceipt(given: unknown): given is Receipt {
  const { key, number, expiryMs } = (given ?? {}) as Receipt
  const isKey = Buffer.isBuffer(key) && kindOfKey(key) === KEY_KINDS.receipt
  return isKey && Number.isSafeInteger(number) && Number.isSafeInteger(expiryMs)
}

function isUsed({ number }: Receipt, value: Pick<StoredValue, 'bytes'> | undefined): boolean {
  return value !== undefined && value.bytes.readUIntBE(0, NUMBER_BYTES) >= number
}

/** Whether the receipt is so young that no node can have found it expired. */
function isTrusted({ expiryMs }: Receipt, wallMs: number): boolean {
  return wallMs < expiryMs - KEPT_MS / 2
}

function receiptValue({ number, expiryMs }: Receipt, packed: Buffer): StoredValue {
  const bytes = Buffer.concat([Buffer.alloc(NUMBER_BYTES), packed])
  bytes.writeUIntBE(number, 0, NUMBER_BYTES)
  return { kind: ValueKind.bytes, bytes, expiryMs }
}
