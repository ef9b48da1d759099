import { encodeValue, excerptFor, KeyMap, NO_STAMP, type SerialAnswer } from '@cassiopeia/protocol'
import type { KeyState } from '../../replication/paxos/operations/advance'
import { found } from '../../replication/paxos/operations/commands'
import type { SerialService } from '../../replication/paxos/serial-service'
import type { LineCodec } from './line-codec'

interface SharedRead {
  /** The latest deadline of its callers. */
  deadlineMs: number
  hasBegun: boolean
  readonly state: Promise<KeyState>
}

/**
 * Answers the polls of a lock's waiters, at a cost that hardly grows with the line. Each waiter
 * gets an excerpt. Polls that arrive during a read of the key share the next read, so each of them
 * sees all changes that were made before it arrived.
 */
export class LineReads {
  /** By key: the latest read that has not ended. */
  private readonly reads = new KeyMap<SharedRead>()

  constructor(
    private readonly serial: Pick<SerialService, 'read'>,
    private readonly codec: LineCodec,
  ) {}

  /** @throws CassioError as `SerialService.read`. */
  async read(key: Buffer, member: string, deadlineMs: number): Promise<SerialAnswer> {
    const keyState = await this.share(key, deadlineMs)
    const { value } = keyState
    const line = value && this.codec.decode(value)
    const excerpt = line && excerptFor(line, member)
    if (excerpt === line) return found(keyState, value !== undefined)
    // No version has this stamp, so a conditional write can never store the excerpt as the line.
    return { applied: true, stamp: NO_STAMP, found: { ...value!, ...encodeValue(excerpt) } }
  }

  private share(key: Buffer, deadlineMs: number): Promise<KeyState> {
    const name = key.toString('latin1')
    const latest = this.reads.get(name)
    if (latest?.hasBegun === false) {
      latest.deadlineMs = Math.max(latest.deadlineMs, deadlineMs)
      return latest.state
    }
    const begin = async () => {
      read.hasBegun = true
      try {
        return await this.serial.read(key, read.deadlineMs)
      } finally {
        if (this.reads.get(name) === read) this.reads.delete(name)
      }
    }
    const state = Promise.resolve(latest?.state).then(begin, begin)
    const read: SharedRead = { deadlineMs, hasBegun: false, state }
    this.reads.set(name, read)
    return state
  }
}
