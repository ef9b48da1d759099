import type { CassioClient, CassioError, Entry } from '@cassiopeia/client'
import { type OperationRecord, orderOf, type Recorder } from '../history'
import type { Condition } from './draw-calls'

type Asked = Parameters<Recorder['invoke']>[0]

/**
 * Makes conditional writes on the keys of plain calls. Each gets two records for the checkers of
 * plain calls: the write, and a read of the version that its condition met.
 */
export class ConditionalCalls {
  /** The latest version of each key that this client has read. */
  readonly known = new Map<string, Entry<string> | undefined>()

  constructor(
    private readonly client: CassioClient,
    private readonly recorder: Recorder,
    private readonly describe: (error: CassioError) => string,
  ) {}

  async call(asked: Asked, condition: Condition): Promise<void> {
    const { client, recorder } = this
    const { verb, key, value, level: consistency, timeoutMs, ttlMs } = asked
    const seen = condition === 'ifSame' ? this.known.get(key) : undefined
    // A delete has no condition but a stamp. The oldest one is never met, so the call only reads.
    const needsValue = seen !== undefined || verb === 'del' || condition === 'ifPresent'
    const ifStamp = seen?.stamp ?? (verb === 'del' ? '1-0-0000000000000000' : undefined)
    const test = ifStamp ? { ifStamp } : needsValue ? { ifPresent: true } : { ifAbsent: true }
    const options = { consistency, timeoutMs, ...test }
    const write = recorder.invoke({ ...asked, isAtomic: true })
    try {
      const { applied, current, stamp } = await (verb === 'del'
        ? client.del(key, options)
        : client.set(key, value, { ...options, ttlMs }))
      if (applied) {
        recorder.complete(write, { outcome: 'ok', stamp: orderOf(stamp) })
        this.known.delete(key)
        if (seen !== undefined || !needsValue) this.recordFound(write, seen)
      } else {
        recorder.complete(write, { outcome: 'fail', isRefused: true })
        this.known.set(key, current as Entry<string> | undefined)
        this.recordFound(write, current as Entry<string> | undefined)
      }
    } catch (caught) {
      const error = caught as CassioError
      const outcome = error.applied === 'none' ? 'fail' : 'unknown'
      recorder.complete(write, { outcome, error: this.describe(error) })
    }
  }

  private recordFound(write: OperationRecord, found: Entry<string> | undefined): void {
    const { records } = this.recorder.history
    records.push({
      ...write,
      index: records.length,
      verb: 'get',
      outcome: 'ok',
      isRefused: false,
      ttlMs: undefined,
      value: found?.value,
      stamp: found && orderOf(found.stamp),
      expiresAtMs: found?.expiresAtMs,
    })
  }
}
