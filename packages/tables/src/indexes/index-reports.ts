import type { Finding } from '@cassiopeia/kv'
import { type IndexStatus, sumOf } from '@cassiopeia/protocol'
import type { IndexParts } from './index-parts'
import type { IndexService, IndexState } from './index-service'

const METHOD = 'table-index-states'
const ANSWER_MS = 1_000
/** A build repeats a step that has failed, so only failures that last this long are a problem. */
const FAILING_MS = 10_000

/** An index on one node. The key is `keyOf`. */
type Share = readonly [key: string, isBuilt: boolean, progress: number, bytes: number]

/** Reports the progress, the sizes and the problems of indexes to operators. */
export class IndexReports {
  private failingSinceMs: number | undefined

  constructor(
    private readonly parts: Pick<IndexParts, 'node' | 'calls' | 'membership'>,
    private readonly indexes: Pick<IndexService, 'states'>,
  ) {}

  /** Asks all live members, unless there are no indexes. */
  async ofCluster(): Promise<IndexStatus[]> {
    const states = this.states()
    if (states.length === 0) return []
    const { view } = this.parts.node
    const ask = (seat: number) =>
      seat === view.ownIndex
        ? states.map(shareOf)
        : this.parts.calls.call(view.peers[seat], METHOD, null, ANSWER_MS).catch(() => undefined)
    const answers = await Promise.all(view.everyone.filter((seat) => view.isLive(seat)).map(ask))
    const members = answers
      .filter((answer): answer is Share[] => Array.isArray(answer) && answer.every(Array.isArray))
      .map((shares) => new Map(shares.map((share) => [share[0], share])))
    return states.map((state) => {
      // A member may not know the index yet.
      const shares = members.map((each): Share => each.get(keyOf(state)) ?? ['', false, 0, 0])
      return {
        keyspace: state.table.keyspace,
        table: state.table.name,
        name: state.name,
        isBuilt: shares.every(([, isBuilt]) => isBuilt),
        progress: Math.min(...shares.map(([, , progress]) => progress)),
        bytes: Math.round(sumOf(shares, ([, , , bytes]) => bytes)),
        membersMissing: view.everyone.length - members.length,
      }
    })
  }

  answerPeer(_from: string, method: string): Promise<Share[]> | undefined {
    return method === METHOD ? Promise.resolve(this.states().map(shareOf)) : undefined
  }

  findings(nowMs: number): Finding[] {
    const failing = this.states().find(({ problem }) => problem !== undefined)
    this.failingSinceMs = failing && (this.failingSinceMs ?? nowMs)
    if (failing === undefined || nowMs < this.failingSinceMs! + FAILING_MS) return []
    const { table, name, problem } = failing
    const message = `the index ${table.keyspace}.${name} cannot be built: ${problem}`
    const advice =
      'Its queries are slow or fail meanwhile. Remove the cause; the node keeps trying.'
    return [{ kind: 'index-build', node: this.parts.node.settings.advertise, message, advice }]
  }

  private states(): IndexState[] {
    return this.parts.membership.view === undefined ? [] : this.indexes.states()
  }
}

function keyOf({ table, name, isView }: IndexState): string {
  return `${table.number} ${isView ? 'view' : 'index'} ${name}`
}

function shareOf(state: IndexState): Share {
  return [keyOf(state), state.isBuilt, state.progress, state.bytes]
}
