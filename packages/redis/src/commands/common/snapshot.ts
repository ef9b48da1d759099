import type { FoundValue } from '@cassiopeia/kv'
import { forEach } from '../../key-batch'
import type { RespSession } from '../../resp-session'

/**
 * Reads several keys as of one moment, without locks. The keys are read one by one, and then again.
 * If none has changed, they all had their values at the start of the second reads.
 */
export class Snapshot {
  private readonly versions: (readonly [key: Buffer, version: string | undefined])[] = []

  constructor(private readonly session: RespSession) {}

  /** @param use Gets the value's bytes as they are in memory, and must copy what it returns. */
  async read<Result>(key: Buffer, use: (borrowed: FoundValue | undefined) => Result) {
    const { gateway, level } = this.session
    const [result, version] = await gateway.keyService.readVersioned(key, level, use)
    this.versions.push([key, version])
    return result
  }

  /** Whether the values belong together. Below a majority, nothing is promised or checked. */
  async isConsistent(): Promise<boolean> {
    const { session, versions } = this
    if (versions.length < 2 || session.strength === 'less') return true
    let isSame = versions.every(([, version]) => version !== undefined)
    await forEach(session, versions, async ([key, before]) => {
      if (!isSame) return
      const [, version] = await session.gateway.keyService.readVersioned(
        key,
        session.level,
        () => 0,
      )
      if (version !== before) isSame = false
    })
    return isSame
  }
}
