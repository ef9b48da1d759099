/**
 * Runs scans (KEYS, SCAN, DBSIZE, RANDOMKEY) within a *program*: a script or a MULTI block.
 *
 * Scans read keys all over the cluster, which no transaction can do. So the program stops, the scan
 * runs outside the transaction, and the program starts again from its beginning. The scan's reply
 * is then adjusted for the program's own changes. As with any scan, the reply is not a snapshot.
 */

import { type AtomicKeys, type ClientKeyspace, NotForwarded } from '@cassiopeia/kv'
import { partitionOfKey } from '@cassiopeia/placement'
import { invariant, KeySet, kindOfKey, ownRefusal, withoutKeyspace } from '@cassiopeia/protocol'
import { Glob } from './arguments/glob'
import { parseScanOptions } from './arguments/scan-options'
import type { Caller, CommandSpec } from './command'
import { typeOf } from './key-command'
import { listKeys } from './key-scan'
import { NodeRefusal, type Reply, ReplyError } from './protocol/reply'
import { isCommandError } from './protocol/reply-errors'
import type { RespSession } from './resp-session'
import { prefixOf } from './whole-keys'

/** Limits the scans of one program, because the program restarts for each scan. */
const ANSWERS_MAX = 1_000
/**
 * RANDOMKEY draws again if it gets a key that the program has deleted. After this many draws, few
 * keys can be left, so it lists all keys instead.
 */
const RANDOM_TRIES_MAX = 4
const SCANS: ReadonlySet<string> = new Set(['keys', 'scan', 'dbsize', 'randomkey'])
const ALL = Buffer.from('*')
/** Do not change this text: other nodes, also those of the previous release, look for it. */
const SCAN_NEEDED_TEXT = 'cannot be called from a script within a transaction'

export interface ScanCall {
  readonly spec: Pick<CommandSpec, 'name' | 'run'>
  readonly args: readonly Buffer[]
  readonly keyspace: ClientKeyspace
  /** Distinguishes calls of RANDOMKEY, so that each gets its own reply. */
  readonly number: number
}

export function isScan(spec: CommandSpec): boolean {
  return SCANS.has(spec.name)
}

/** Thrown to stop a program that needs the reply to a scan that has not run yet. */
export class ScanNeeded extends NodeRefusal {
  constructor(
    readonly scans: TransactionScans,
    readonly call: ScanCall,
  ) {
    super(`ERR CASSIO_INVALID ${call.spec.name.toUpperCase()} ${SCAN_NEEDED_TEXT}`)
  }
}

/** If `error` is a `ScanNeeded`, returns a function that fetches the missing reply. */
export function supplyScan(session: RespSession, error: Error): (() => Promise<void>) | undefined {
  if (!(error instanceof ScanNeeded)) return undefined
  invariant(!error.scans.has(error.call), 'a program stops once for each reply')
  return async () => void (await error.scans.fetch(session, error.call))
}

/**
 * Rethrows the error of a script that was forwarded to another node.
 * @throws NotForwarded instead if the script needed a scan, which the other node could not run.
 * This node must then run the script itself.
 */
export function checkAnswered(error: Error): never {
  throw error instanceof ReplyError && error.message.includes(SCAN_NEEDED_TEXT)
    ? new NotForwarded()
    : error
}

/** The replies to the scans of one program. Identical calls share a reply. */
export class TransactionScans {
  private readonly answers = new Map<string, Reply>()

  has(call: ScanCall): boolean {
    return this.answers.has(nameOf(call))
  }

  /** Runs a scan and stores its reply or command error. @throws if the node refuses the scan. */
  async fetch(session: RespSession, call: ScanCall): Promise<Reply> {
    if (this.answers.size >= ANSWERS_MAX) {
      throw ownRefusal(`a script or MULTI may scan keys ${ANSWERS_MAX} times; use a larger COUNT`)
    }
    let reply: Reply
    try {
      reply = await call.spec.run(session, [...call.args], call.keyspace)
    } catch (error) {
      if (!isCommandError(error)) throw error
      reply = error
    }
    this.answers.set(nameOf(call), reply)
    return reply
  }

  /**
   * Returns the scan's reply, adjusted for the changes that the program has made so far.
   * @throws ScanNeeded if the reply was not fetched yet; otherwise the scan's own error, if any.
   */
  replyTo(caller: Caller, keys: AtomicKeys, call: ScanCall): Reply {
    const changes = new OwnChanges(caller, keys, call.keyspace)
    if (changes.isFlushed && call.spec.name !== 'scan') {
      const names = changes.list([], call.args[0] ?? ALL)
      if (call.spec.name === 'dbsize') return names.length
      return call.spec.name === 'keys' ? names : names[0]
    }
    if (call.spec.name === 'randomkey') return this.randomKey(changes, call)
    const before = this.before(call)
    if (call.spec.name === 'dbsize') return changes.count(before as number)
    if (call.spec.name === 'keys') return changes.list(before as Buffer[], call.args[0]!)
    return changes.page(before as [string, Buffer[]], call.args)
  }

  private before(call: ScanCall): Reply {
    if (!this.has(call)) throw new ScanNeeded(this, call)
    const reply = this.answers.get(nameOf(call))
    if (reply instanceof ReplyError) throw reply
    return reply
  }

  private randomKey(changes: OwnChanges, call: ScanCall): Reply {
    for (let tries = 0; tries < RANDOM_TRIES_MAX; tries += 1) {
      const number = call.number + tries / RANDOM_TRIES_MAX
      const name = this.before({ ...call, number }) as Buffer | undefined
      if (name === undefined) return changes.list([], ALL)[0]
      if (!changes.hasDeleted(name)) return name
    }
    const all = this.before({ ...call, spec: { name: 'keys', run: listKeys }, args: [ALL] })
    return changes.list(all as Buffer[], ALL)[0]
  }
}

function nameOf({ spec, args, keyspace, number }: ScanCall): string {
  const hex = args.map((arg) => arg.toString('hex'))
  return [spec.name, keyspace.id, spec.name === 'randomkey' ? number : 0, ...hex].join(' ')
}

/** Adjusts scan replies, which predate a program, for its changes in one keyspace. */
class OwnChanges {
  constructor(
    private readonly caller: Caller,
    private readonly keys: AtomicKeys,
    private readonly keyspace: ClientKeyspace,
  ) {}

  /** After a flush, only keys that the program has changed can exist. */
  get isFlushed(): boolean {
    return this.keys.flushedIds?.has(this.keyspace.id) === true
  }

  hasDeleted(name: Buffer): boolean {
    const key = this.keyspace.wholeKey(name)
    return this.keys.hasChanged(key) ? this.keys.find(key) === undefined : this.isFlushed
  }

  /** Adjusts DBSIZE. The result is inexact if other clients have since changed these keys. */
  count(before: number): number {
    const changed = this.visible(this.keys.changedKeys)
    const deleted = changed.filter((key) => this.keys.find(key) === undefined)
    return Math.max(0, before + this.visible(this.keys.newKeys).length - deleted.length)
  }

  /** Adjusts the reply of KEYS. */
  list(before: readonly Buffer[], pattern: Buffer): readonly Buffer[] {
    const glob = new Glob(pattern)
    const changed = this.visible(this.keys.changedKeys)
    return this.merge(before, changed, (key) => glob.matches(withoutKeyspace(key)))
  }

  /** Adjusts a page of SCAN, which holds the partitions from `cursor` up to `next`. */
  page([next, before]: [string, Buffer[]], [cursor, ...args]: readonly Buffer[]): Reply {
    const { glob, type } = parseScanOptions(args)
    const { partitionBits } = this.caller.gateway.node.view.table
    const count = 2 ** partitionBits
    const [from, to] = [Number(cursor!.toString('latin1')), Number(next) || count]
    // Only new keys can be missing from the page, unless a TYPE filter excluded a changed key.
    const added = this.visible(type === undefined ? this.keys.newKeys : this.keys.changedKeys)
    const names = this.merge(before, added, (key) => {
      const partition = partitionOfKey(key, partitionBits) % count
      if (partition < from || partition >= to) return false
      if (glob?.matches(withoutKeyspace(key)) === false) return false
      return type === undefined || typeOf(this.keys.find(key)!) === type
    })
    return [next, names]
  }

  /** Returns `before` minus deleted keys, plus existing `changed` keys that pass `belongs`. */
  private merge(
    before: readonly Buffer[],
    changed: readonly Buffer[],
    belongs: (key: Buffer) => boolean,
  ): readonly Buffer[] {
    const [first] = this.keys.changedKeys
    if (first === undefined && !this.isFlushed) return before
    const own = new KeySet(changed.map((key) => withoutKeyspace(key).toString('latin1')))
    return [
      ...before.filter((name) => !own.has(name.toString('latin1')) && !this.hasDeleted(name)),
      ...changed
        .filter((key) => this.keys.find(key) !== undefined && belongs(key))
        .map((key) => withoutKeyspace(key)),
    ]
  }

  /** Returns the keys that a scan by this client would show. */
  private visible(keys: Iterable<Buffer>): Buffer[] {
    const { permissions } = this.caller.login
    const { prefix } = this.keyspace
    const scanned = [...keys].filter((key) => kindOfKey(key).scans === 'all')
    return scanned.filter((key) => prefixOf(key).equals(prefix) && permissions.mayRead(key))
  }
}
