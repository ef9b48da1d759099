/**
 * KEYS, SCAN, DBSIZE and RANDOMKEY within a script or MULTI.
 *
 * These commands read keys all over the cluster, which no transaction can do. So the program stops,
 * the command runs outside the transaction, and the program starts again. The program's own changes
 * are then applied to the reply. Like any scan, the reply is no snapshot of other clients' changes.
 */
import { partitionOfKey } from '@cassiopeia/placement'
import { invariant, KeySet, kindOfKey, ownRefusal, withoutKeyspace } from '@cassiopeia/protocol'
import { NotForwarded } from '../../replication/paxos/forwarder'
import type { ClientKeyspace } from '../../services/keys/client-keyspace'
import type { AtomicKeys } from '../../services/keys/transaction-keys'
import { Glob } from './arguments/glob'
import { parseScanOptions } from './arguments/scan-options'
import type { Caller, CommandSpec } from './command'
import { typeOf } from './key-command'
import { listKeys } from './key-scan'
import { NodeRefusal, type Reply, ReplyError } from './protocol/reply'
import { isCommandError } from './protocol/reply-errors'
import type { RespSession } from './resp-session'
import { prefixOf } from './whole-keys'

/** The limit for the scans of one program, because a script starts again for each of them. */
const ANSWERS_MAX = 1_000
/** If RANDOMKEY has found a deleted key this many times, few keys are left, and all are listed. */
const RANDOM_TRIES_MAX = 4
const SCANS: ReadonlySet<string> = new Set(['keys', 'scan', 'dbsize', 'randomkey'])
const ALL = Buffer.from('*')
/** Nodes of earlier releases send and look for this text too. */
const WITHIN = 'cannot be called from a script within a transaction'

export interface ScanCall {
  readonly spec: Pick<CommandSpec, 'name' | 'run'>
  readonly args: readonly Buffer[]
  readonly keyspace: ClientKeyspace
  /** Calls of RANDOMKEY with different numbers get replies of their own. */
  readonly number: number
}

export function isScan(spec: CommandSpec): boolean {
  return SCANS.has(spec.name)
}

/** Stops a program, because it needs a reply that is not there yet. */
export class ScanNeeded extends NodeRefusal {
  constructor(
    readonly scans: TransactionScans,
    readonly call: ScanCall,
  ) {
    super(`ERR CASSIO_INVALID ${call.spec.name.toUpperCase()} ${WITHIN}`)
  }
}

/**
 * @returns a function that fetches the reply for which a program has stopped; undefined if it has
 *   failed for another reason.
 */
export function supplyScan(session: RespSession, error: Error): (() => Promise<void>) | undefined {
  if (!(error instanceof ScanNeeded)) return undefined
  invariant(!error.scans.has(error.call), 'a program stops once for each reply')
  return async () => void (await error.scans.fetch(session, error.call))
}

/**
 * Checks the error of another node that has run a script.
 * @throws NotForwarded if the script needed a reply that the other node could not fetch. Then this
 *   node must run it. Otherwise the error itself.
 */
export function checkAnswered(error: Error): never {
  throw error instanceof ReplyError && error.message.includes(WITHIN) ? new NotForwarded() : error
}

/** The replies to the scans of one program. Equal calls share one. */
export class TransactionScans {
  private readonly answers = new Map<string, Reply>()

  has(call: ScanCall): boolean {
    return this.answers.has(nameOf(call))
  }

  /** Runs the command, and keeps its reply or its own error. @throws if the node refuses it. */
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
   * Returns the command's reply after the changes that the program has made so far.
   * @throws ScanNeeded if it was not fetched yet; the command's own error.
   */
  replyTo(caller: Caller, keys: AtomicKeys, call: ScanCall): Reply {
    const changes = new OwnChanges(caller, keys, call.keyspace)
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

/** Applies a program's changes in one keyspace to replies from before the program. */
class OwnChanges {
  constructor(
    private readonly caller: Caller,
    private readonly keys: AtomicKeys,
    private readonly keyspace: ClientKeyspace,
  ) {}

  hasDeleted(name: Buffer): boolean {
    const key = this.keyspace.wholeKey(name)
    return this.keys.hasChanged(key) && this.keys.find(key) === undefined
  }

  /** For DBSIZE. Other clients may have changed the same keys since they were counted. */
  count(before: number): number {
    const changed = this.visible(this.keys.changedKeys)
    const deleted = changed.filter((key) => this.keys.find(key) === undefined)
    return Math.max(0, before + this.visible(this.keys.newKeys).length - deleted.length)
  }

  /** For KEYS. */
  list(before: readonly Buffer[], pattern: Buffer): readonly Buffer[] {
    const glob = new Glob(pattern)
    const changed = this.visible(this.keys.changedKeys)
    return this.merge(before, changed, (key) => glob.matches(withoutKeyspace(key)))
  }

  /** For SCAN. A page holds whole partitions, from the cursor up to the next one. */
  page([next, before]: [string, Buffer[]], [cursor, ...args]: readonly Buffer[]): Reply {
    const { glob, type } = parseScanOptions(args)
    const { partitionBits } = this.caller.gateway.node.view.table
    const count = 2 ** partitionBits
    const [from, to] = [Number(cursor!.toString('latin1')), Number(next) || count]
    // Keys that existed are in the page already, unless they had another type.
    const added = this.visible(type === undefined ? this.keys.newKeys : this.keys.changedKeys)
    const names = this.merge(before, added, (key) => {
      const partition = partitionOfKey(key, partitionBits) % count
      if (partition < from || partition >= to) return false
      if (glob?.matches(withoutKeyspace(key)) === false) return false
      return type === undefined || typeOf(this.keys.find(key)!) === type
    })
    return [next, names]
  }

  /** Returns the names that are left, and those of the changed keys that exist and belong there. */
  private merge(
    before: readonly Buffer[],
    changed: readonly Buffer[],
    belongs: (key: Buffer) => boolean,
  ): readonly Buffer[] {
    const [first] = this.keys.changedKeys
    if (first === undefined) return before
    const own = new KeySet(changed.map((key) => withoutKeyspace(key).toString('latin1')))
    return [
      ...before.filter((name) => !own.has(name.toString('latin1')) && !this.hasDeleted(name)),
      ...changed
        .filter((key) => this.keys.find(key) !== undefined && belongs(key))
        .map((key) => withoutKeyspace(key)),
    ]
  }

  /** Returns those of the keys that a scan by this client would return. */
  private visible(keys: Iterable<Buffer>): Buffer[] {
    const { permissions } = this.caller.login
    const { prefix } = this.keyspace
    const scanned = [...keys].filter((key) => kindOfKey(key).scans === 'all')
    return scanned.filter((key) => prefixOf(key).equals(prefix) && permissions.mayRead(key))
  }
}
