import { CassioError, KeyMap } from '@cassiopeia/protocol'
import { forEach } from './key-batch'
import type { RespSession } from './resp-session'

/**
 * The keys of a connection's writes that were answered with "it may have been applied". Such a write
 * could still take effect, after later commands. So the next command on any key first settles these
 * keys: see `SerialService.settle`. A connection holds the keys of at most one pipeline.
 */
export class Doubts {
  private keys: KeyMap<Buffer> | undefined
  private settling: Promise<void> | undefined

  constructor(private readonly session: RespSession) {}

  get hasAny(): boolean {
    return this.keys !== undefined && this.session.strength !== 'less'
  }

  add(keys: Iterable<Buffer>): void {
    // Settling needs a majority, without which such a connection must work.
    if (this.session.strength === 'less') return
    for (const key of keys) {
      this.keys ??= new KeyMap()
      this.keys.set(key.toString('latin1'), key)
    }
  }

  /**
   * Resolves when the next command may run. If the keys cannot be settled, but the cluster can serve
   * that command's key, the connection is closed: a new one has no order to keep.
   * @throws CassioError, which is the answer to that command.
   */
  settle(nextKey: Buffer | undefined): Promise<void> {
    this.settling ??= this.settleAll(nextKey).finally(() => {
      this.settling = undefined
    })
    return this.settling
  }

  private async settleAll(nextKey: Buffer | undefined): Promise<void> {
    const { session } = this
    const { keyService } = session.gateway
    const isServed =
      nextKey !== undefined &&
      keyService.readInPlace(nextKey, session.level, () => true).catch(() => false)
    try {
      await forEach(session, [...(this.keys ?? [])], async ([name, key]) => {
        await keyService.settle(key).catch((error: CassioError) => {
          if (error.code !== 'CASSIO_NO_KEYSPACE') throw error
        })
        this.keys!.delete(name)
      })
    } catch (error) {
      if (await isServed) {
        session.quit()
        session.goOn()
      }
      const { code, message } = error as CassioError
      const why = 'the command was not run, because an earlier write is still undecided'
      throw new CassioError(code, `${why}: ${message}`, { applied: 'none' })
    }
    if (this.keys?.size === 0) this.keys = undefined
  }
}
