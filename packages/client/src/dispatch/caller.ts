import { type ControlMethod, type Keyspace, keyHash, MessageType } from '@cassiopeia/protocol'
import {
  type CallOptions,
  checkNames,
  type DeleteOptions,
  levelOf,
  OptionNames,
  type ReadOptions,
  signalOf,
  timeoutOf,
} from '../call-options'
import type { KeyLocation } from '../connection/cluster-view'
import type { DeadlineLimit } from '../connection/fixed-deadline'
import type { PoolNode } from '../connection/pool-node'
import type { Session } from '../connection/session'
import { encodeKey, type Key } from '../keys/keys'
import type { CallSettings } from '../options'
import type { CallTracing } from '../tracing/call-tracing'
import { AnswerShape, type WriteReceipt } from './answers'
import { keyId } from './order/key-ids'
import { CLAIMED, type Hold } from './order/places'
import type { Submission } from './submission'

/** The settings of a keyspace. The default keyspace has no id. */
export type KeyspaceTerms = Pick<Keyspace, 'replicationFactor'> & Partial<Keyspace>

/** Options that few calls need. */
export interface RoutingOptions {
  /** The only node that may be asked. */
  readonly target?: PoolNode | undefined
  /** Never send this call twice. */
  readonly isOnce?: boolean
  /** The consistency level that the program has given to an atomic operation. */
  readonly level?: number
  /** The place in the key's order that was reserved for this request. */
  readonly hold?: Hold | undefined
}

/** Sends single requests through the session. Omitted options default to the client's settings. */
export class Caller {
  constructor(
    readonly session: Session,
    readonly settings: CallSettings,
    /** Undefined without the option `tracer`. */
    readonly tracing?: CallTracing,
    /** Caps the deadline of each attempt. */
    readonly limit?: DeadlineLimit,
  ) {}

  /** The caller that adds no keyspace prefix. The subclass for other keyspaces overrides this. */
  get root(): Caller {
    return this
  }

  /** Undefined for the default keyspace. */
  get keyspaceName(): string | undefined {
    return undefined
  }

  get isInKeyspace(): boolean {
    return this.keyspaceName !== undefined
  }

  /**
   * Returns a caller for requests that belong together, such as the pages of a scan. They fail if
   * their keyspace is replaced by another one with the same name.
   */
  pinned(): Caller {
    return this
  }

  /** @throws CassioError CASSIO_INVALID before `connect` has succeeded; CASSIO_NO_KEYSPACE. */
  locate(key: Buffer): KeyLocation {
    return this.session.view().locate(key)
  }

  /** Waits for the cluster map, and returns the keyspace's settings. */
  async findKeyspace(_options: CallOptions, _wantsLatest = false): Promise<KeyspaceTerms> {
    this.session.dispatcher()
    await this.session.connecting
    return this.session.view().map
  }

  keyIdOf(key: Buffer): number {
    return keyId(keyHash(key, 0, key.length), this.keyspaceName)
  }

  read<T>(
    key: Key,
    shape: AnswerShape,
    options: ReadOptions,
    names?: ReadonlySet<string>,
  ): Promise<T> {
    try {
      if (names !== undefined) checkNames(options, names)
      const bytes = encodeKey(key)
      return this.submit<T>({
        body: { type: MessageType.GET, bytes },
        hash: keyHash(bytes, 0, bytes.length),
        level: levelOf(options, this.settings.readLevel),
        shape,
        timeoutMs: timeoutOf(options, this.settings.timeoutMs),
        signal: signalOf(options),
        target: undefined,
      })
    } catch (error) {
      return Promise.reject(error)
    }
  }

  write(
    key: Buffer,
    cell: Buffer,
    options: DeleteOptions & Pick<RoutingOptions, 'hold'>,
  ): Promise<WriteReceipt> {
    return this.submit<WriteReceipt>({
      body: { type: MessageType.PUT, bytes: cell },
      hash: keyHash(key, 0, key.length),
      level: levelOf(options, this.settings.writeLevel),
      shape: AnswerShape.receipt,
      timeoutMs: timeoutOf(options, this.settings.timeoutMs),
      signal: signalOf(options),
      target: undefined,
      hold: options.hold,
    })
  }

  /**
   * @param hash The hash of the key that the call concerns, so that one of its replicas is asked;
   *   or `ANY_NODE`.
   */
  call<T>(
    method: ControlMethod,
    params: unknown,
    hash: number,
    options: CallOptions = {},
    { target, isOnce = false, level = 0, hold }: RoutingOptions = {},
  ): Promise<T> {
    checkNames(options, OptionNames.call)
    return this.submit<T>({
      body: { type: MessageType.CALL, method, params, isOnce, failsEarly: hold === CLAIMED },
      hash,
      level,
      shape: AnswerShape.result,
      timeoutMs: timeoutOf(options, this.settings.timeoutMs),
      signal: signalOf(options),
      target,
      hold,
    })
  }

  protected submit<T>(given: Submission): Promise<T> {
    const { limit } = this
    const submission = limit === undefined ? given : { ...given, limit }
    const dispatcher = this.session.dispatcher()
    if (this.tracing === undefined) return dispatcher.submit(submission)
    return this.tracing.submit(dispatcher, submission)
  }
}
