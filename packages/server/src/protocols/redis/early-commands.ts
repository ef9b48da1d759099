/**
 * Decides which commands without keys run before the commit of a MULTI. All others run after it.
 * An early command either changes nothing, or only the connection, which can be undone. Pure.
 *
 * - AUTH and HELLO run early, since they decide what later commands may do.
 * - A change of users cannot be undone, so it runs late, as do the ACL commands after it.
 * - CASSIO.EXPLAIN shows what replicas have stored. It runs early unless an earlier command may
 *   write its key. It cannot run between two writes of its key.
 */
import { KeySet, ownRefusal } from '@cassiopeia/protocol'
import type { CommandSpec } from './command'

export const MAY_RUN_EARLY: ReadonlySet<string> = new Set([
  'auth',
  'hello',
  'acl',
  'cassio.explain',
])
/** Commands without keys that do the same for every user who may run them. */
const SAME_FOR_ALL: ReadonlySet<string> = new Set([
  'select',
  'publish',
  'ping',
  'echo',
  'time',
  'unwatch',
  'cassio.consistency',
  'cassio.where',
])

export class EarlyCommands {
  private readonly written = new KeySet()
  /** The keys of the CASSIO.EXPLAIN commands that run late. */
  private readonly explained = new KeySet()
  private mayWriteAnyKey = false
  private hasAclChange = false
  /** A scan or a late command so far, whose result depends on the present user. */
  private needsUser: string | undefined

  /**
   * Call it for each command in order, up to the last one on keys.
   * @param user The connection's user after the early commands so far.
   * @returns whether the command runs early.
   * @throws ReplyError if the command can run neither before the commit nor after it.
   */
  add(spec: CommandSpec, args: readonly Buffer[], user: string): boolean {
    const { name, group, flags } = spec
    if (this.isEarly(name, args, user)) return true
    const isFlush = spec.atomicFlush !== undefined
    const isOnKeys = isFlush || spec.plan !== undefined || spec.multiKey !== undefined
    const words = flags.includes('write') ? args.map((arg) => arg.toString('latin1')) : []
    const isOnAnyKey = isFlush || group === 'scripting'
    if (this.explained.size > 0 && (isOnAnyKey || words.some((word) => this.explained.has(word)))) {
      throw notAtomic('CASSIO.EXPLAIN of a written key')
    }
    if (name === 'cassio.explain') this.explained.add(args[0]!.toString('latin1'))
    for (const word of words) this.written.add(word)
    this.mayWriteAnyKey ||= isOnAnyKey
    if (!isOnKeys && !SAME_FOR_ALL.has(name)) this.needsUser = name.toUpperCase()
    return false
  }

  private isEarly(name: string, args: readonly Buffer[], user: string): boolean {
    if (!MAY_RUN_EARLY.has(name)) return false
    if (name === 'cassio.explain') {
      return !this.mayWriteAnyKey && !this.written.has(args[0]!.toString('latin1'))
    }
    const words = args.map(String)
    if (name === 'acl') {
      const changed = changedUsers(words)
      if (changed.includes(user)) throw notAtomic("a change of the connection's own user")
      this.hasAclChange ||= changed.length > 0 || /^log reset$/i.test(words.join(' '))
      return !this.hasAclChange
    }
    const isLogin = name === 'auth' || words.some((word) => /^auth$/i.test(word))
    if (isLogin && this.needsUser !== undefined) throw notAtomic(`a login after ${this.needsUser}`)
    return true
  }
}

function changedUsers([subcommand = '', ...rest]: readonly string[]): readonly string[] {
  if (/^setuser$/i.test(subcommand)) return rest.slice(0, 1)
  return /^deluser$/i.test(subcommand) ? rest : []
}

function notAtomic(what: string): Error {
  return ownRefusal(`${what} cannot be atomic with later commands on keys`)
}
