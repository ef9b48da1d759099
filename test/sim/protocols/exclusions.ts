import { attemptPipeline } from './redis-calls'
import type { Command, RedisClient } from './redis-client'
import type { Scene } from './scene'

/** The ways to store a token under a key, and the commands that claim it by answering 1. */
const TOKENS: readonly (readonly [store: string, ...claims: string[]])[] = [
  ['SET $ v', 'DEL $', 'UNLINK $', 'DEL $ $:none', 'PEXPIRE $ 0'],
  ['HSET $ f v', 'DEL $', 'HDEL $ f'],
  ['RPUSH $ v', 'DEL $', 'LREM $ 0 v'],
  ['SADD $ v', 'UNLINK $', 'SREM $ v', 'SMOVE $ $:moved v'],
]

interface Lock {
  readonly key: string
  /** The numbers that its holders have read. */
  readonly numbers: number[]
  /** Whether a holder's write has failed, so that the next holder may read the same number. */
  isSpoiled: boolean
}

/**
 * Two ways in which Redis programs let only one client act:
 *
 * - A token is claimed by the count that its deletion returns. At most one client gets 1.
 * - A pipeline takes a lock and reads a number, and another raises the number and frees the lock.
 *   No two holders read the same number.
 */
export class Exclusions {
  private token: { key: string; claims: readonly string[]; isClaimed: boolean } | undefined
  private readonly locks: Lock[] = []
  private lock: Lock

  constructor(private readonly scene: Scene) {
    this.lock = this.newLock()
  }

  async claimToken(redis: RedisClient): Promise<void> {
    const { scene, token } = this
    if (token !== undefined) {
      const claim = commandOf(scene.pick(token.claims), token.key)
      // After another delete, the claim runs as a transaction: see `OrderedRuns`.
      const before = scene.random.chance(0.3) ? [['DEL', `${token.key}:none`]] : []
      const count = (await this.send(redis, ...before, claim)).at(-1)!.value
      if (count === 1 && token.isClaimed)
        scene.wrong('counted-once', `${token.key} had two winners`)
      token.isClaimed ||= count === 1
      if (this.token !== token) return
    }
    const [store, ...claims] = scene.pick(TOKENS)
    const key = `token:${scene.unique()}`
    const [stored] = await this.send(redis, commandOf(store, key))
    if (stored!.outcome === 'ok') this.token = { key, claims, isClaimed: false }
  }

  async raiseUnderLock(redis: RedisClient): Promise<void> {
    const { lock } = this
    const { key, numbers } = lock
    const [taken, read] = await this.send(redis, ['SET', key, 1, 'NX'], ['GET', `${key}:number`])
    if (taken!.outcome === 'ok' && taken!.value !== 'OK') return
    if (taken!.outcome === 'ok' && read!.outcome === 'ok') {
      const number = Number(read!.value ?? 0)
      const writes = await this.send(redis, ['SET', `${key}:number`, number + 1], ['DEL', key])
      if (writes[0]!.outcome !== 'ok') lock.isSpoiled = true
      numbers.push(number)
      if (writes.every(({ outcome }) => outcome === 'ok')) return
    }
    // The lock may be held for ever.
    if (this.lock === lock) this.lock = this.newLock()
  }

  judgeLocks(): void {
    for (const { key, numbers, isSpoiled } of this.locks) {
      if (isSpoiled || new Set(numbers).size === numbers.length) continue
      this.scene.wrong('one-holder', `the holders of ${key} have read ${numbers.join(', ')}`)
    }
  }

  private newLock(): Lock {
    const lock = { key: `lock:${this.scene.unique()}`, numbers: [], isSpoiled: false }
    this.locks.push(lock)
    return lock
  }

  private send(redis: RedisClient, ...commands: readonly Command[]) {
    const steps = commands.map((command) => ({ what: command.join(' '), commands: [command] }))
    return attemptPipeline(this.scene, redis, steps)
  }
}

function commandOf(line: string, key: string): Command {
  return line.replaceAll('$', key).split(' ')
}
