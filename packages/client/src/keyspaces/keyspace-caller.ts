import { type Keyspace, keyspaceByName, MessageType } from '@cassiopeia/protocol'
import { type CallOptions, KEYSPACE_LEVEL, signalOf, timeoutOf } from '../call-options'
import type { KeyLocation } from '../connection/cluster-view'
import type { Body } from '../connection/request'
import { AnswerShape } from '../dispatch/answers'
import { Caller } from '../dispatch/caller'
import type { Submission } from '../dispatch/submission'
import { KeyspaceBinding, routingHash } from './keyspace-binding'
import { cellsWithoutKeyspace, KEYED_CALLS, wholeKey } from './keyspace-requests'

/** Sends requests for one keyspace. Callers see keys without the keyspace prefix. */
export class KeyspaceCaller extends Caller {
  /**
   * @param isPinned Whether all requests must use the same keyspace id.
   * @param pinnedId That id. Default: the id of the first request that succeeds.
   */
  constructor(
    private readonly base: Caller,
    private readonly name: string,
    private readonly isPinned = false,
    private pinnedId?: number,
  ) {
    const { readLevelGiven, writeLevelGiven } = base.settings
    const readLevel = readLevelGiven ?? KEYSPACE_LEVEL
    const writeLevel = writeLevelGiven ?? KEYSPACE_LEVEL
    const settings = { ...base.settings, readLevel, writeLevel }
    super(base.session, settings, base.tracing, base.limit)
  }

  override get root(): Caller {
    return this.base
  }

  override get keyspaceName(): string {
    return this.name
  }

  override pinned(): Caller {
    return this.isPinned ? this : new KeyspaceCaller(this.base, this.name, true)
  }

  override locate(key: Buffer): KeyLocation {
    const { session } = this
    const view = session.view()
    // The keyspace may be newer than the map. Fetch the map, so that the next call finds it.
    if (view.keyspace(this.name) === undefined && !session.isClosed) session.maps().askLatest()
    const keyspace = keyspaceByName(view.map, this.name)!
    return view.locate(wholeKey(keyspace.id, key), routingHash(keyspace.id, key), keyspace)
  }

  override async findKeyspace(options: CallOptions, wantsLatest = false): Promise<Keyspace> {
    const { session, name } = this
    const known = session.dispatcher().view?.keyspace(name)
    if (known !== undefined && !wantsLatest) return known
    await session.maps().fetchLatest(timeoutOf(options, this.settings.timeoutMs), signalOf(options))
    return keyspaceByName(session.view().map, name)!
  }

  protected override submit<T>(submission: Submission): Promise<T> {
    const { body, shape } = submission
    const call = body.type === MessageType.CALL ? KEYED_CALLS[body.method] : undefined
    if (body.type === MessageType.CALL && call === undefined) return super.submit(submission)
    const binding = new KeyspaceBinding(this.name, this.pinnedId, this.session.maps(), body)
    const answered = super.submit<T>({ ...submission, body: withOwnParams(body), binding })
    const leave = shape === AnswerShape.cell ? cellsWithoutKeyspace : call?.leave
    if (leave === undefined && !this.isPinned) return answered
    return answered.then((answer) => {
      if (this.isPinned) this.pinnedId ??= binding.id
      return leave === undefined || answer === undefined ? answer : (leave(answer as never) as T)
    })
  }
}

/**
 * Copies the params, because `KeyspaceBinding` changes them in place, and callers reuse them for
 * the next page. An atomic operation is not copied, because its errors must name the prefixed key.
 */
function withOwnParams(body: Body): Body {
  if (body.type !== MessageType.CALL || body.method === 'serial') return body
  return { ...body, params: { ...(body.params as object) } }
}
