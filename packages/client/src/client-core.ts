import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { AtomicCalls } from './atomic/atomic-calls'
import type { DeadlineLimit } from './connection/fixed-deadline'
import { Session } from './connection/session'
import { JoinWindow } from './coordination/join-window'
import type { LinePorts } from './coordination/membership'
import { Caller } from './dispatch/caller'
import { ANY_NODE } from './dispatch/routing-policy'
import type { ScanCaller } from './keys/scan'
import { ClientLeases } from './leases/client-leases'
import { type CallSettings, type ClientOptions, parseOptions } from './options'
import type { CallTracing } from './tracing/call-tracing'
import type { ClientTracer } from './tracing/tracer'
import { TransactionCalls } from './transactions/transaction'

/** One `getMany`, `setMany` or `delMany` has at most this many calls in flight. */
const BATCH_WINDOW = 128

/**
 * The state behind a client, for one keyspace. The cores of a client's keyspaces share its
 * connections, transactions, leases and locks.
 */
export class ClientCore {
  /** The core of the default keyspace, which may be this core. */
  readonly root: ClientCore
  readonly session: Session
  readonly settings: CallSettings
  readonly atomic: AtomicCalls
  readonly transactions: TransactionCalls
  readonly leases: ClientLeases
  private readonly joins = new JoinWindow()

  /** @throws CassioError CASSIO_CONFIG, which names every wrong option. */
  static create(options: ClientOptions): ClientCore {
    const settings = parseOptions(options)
    const { secret, password, token, tls, tracer, ports, ...callSettings } = settings
    const caller = new Caller(new Session(settings), callSettings, tracer && loadTracing(tracer))
    return new ClientCore(caller).inKeyspace(settings.keyspace)
  }

  private constructor(
    readonly caller: Caller,
    root?: ClientCore,
  ) {
    const { timeoutMs } = caller.settings
    this.root = root ?? this
    this.session = caller.session
    this.settings = caller.settings
    this.atomic = new AtomicCalls(caller, caller.settings)
    this.transactions = root?.transactions ?? new TransactionCalls(caller, this.atomic, timeoutMs)
    this.leases = new ClientLeases(caller, timeoutMs)
  }

  /** @param id If given, calls fail once the name belongs to a keyspace with another id. */
  inKeyspace(name: string = DEFAULT_KEYSPACE, id?: number): ClientCore {
    const { root } = this
    if (name === DEFAULT_KEYSPACE) return root
    return new ClientCore(keyspaceCaller(root.caller, name, id), root)
  }

  /** Returns a core that shares only the connections. Nodes drop its requests after `limit`. */
  withDeadline(limit: DeadlineLimit, timeoutMs = this.settings.timeoutMs): ClientCore {
    const settings = { ...this.root.settings, timeoutMs }
    const caller = new Caller(this.session, settings, this.caller.tracing, limit)
    return new ClientCore(caller).inKeyspace(settings.keyspace)
  }

  /** How many calls of one batch may be in flight. */
  get windowSize(): number {
    return Math.min(BATCH_WINDOW, Math.ceil(this.settings.inFlightMax / 2))
  }

  /** What the waiting lines of locks, semaphores and leaderships need from the client. */
  get linePorts(): LinePorts {
    const { session, atomic, joins } = this
    return { ...session.waitPorts, atomic, session, joins }
  }
}

export function scanCallerOf(caller: Caller): ScanCaller {
  return {
    readLevel: caller.settings.readLevel,
    // In a keyspace, 0 is a placeholder: the real partition is filled in when the request is sent.
    partitionOf: (key) => (caller.isInKeyspace ? 0 : caller.locate(key).partition),
    call: (method, params, options) => caller.call(method, params, ANY_NODE, options),
  }
}

/** Loads the code for keyspaces on first use, as many programs never need it. */
function keyspaceCaller(root: Caller, name: string, id: number | undefined): Caller {
  const loaded =
    require('./keyspaces/keyspace-caller') as typeof import('./keyspaces/keyspace-caller')
  return new loaded.KeyspaceCaller(root, name, id !== undefined, id)
}

/** Loads the code for tracing on first use, as programs without a tracer never need it. */
function loadTracing(tracer: ClientTracer): CallTracing {
  const loaded = require('./tracing/call-tracing') as typeof import('./tracing/call-tracing')
  return new loaded.CallTracing(tracer)
}
