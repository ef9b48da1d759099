import { CELL_STAMP_AT, cellKey, formatStamp, isSerial, serialStateOf } from '@cassiopeia/protocol'
import type { Node } from '@cassiopeia/server'
import { type History, orderOf } from './history'

/**
 * Records the Paxos rounds that write a key again without changing it. Even a run of plain calls
 * has some: a repeated write is a round, and a replica finishes a round that was left open.
 */
export function watchRewrites(node: Node, history: History): void {
  const { local } = node.context.coordinator.shared
  const write = local.write.bind(local)
  local.write = (mode, cell, at, ...rest) => {
    if (isSerial(cell, at)) {
      const ballot = orderOf(formatStamp(cell, at + CELL_STAMP_AT))
      const changed = orderOf(formatStamp(Buffer.from(serialStateOf(cell, at).changed, 'hex'), 0))
      const isNew = changed < ballot && history.rewrites?.at(-1)?.ballot !== ballot
      if (isNew) {
        history.rewrites ??= []
        history.rewrites.push({ key: cellKey(cell, at).toString(), changed, ballot })
      }
    }
    return write(mode, cell, at, ...rest)
  }
}
