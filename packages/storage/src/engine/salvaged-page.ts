import { cellKey } from '@cassiopeia/protocol'
import type { DigestPage, DigestPageRequest } from '../digest/digest-page'
import { PageBuilder } from '../digest/page-builder'
import { type CellStore, Visit } from '../store'

/**
 * Computes a page of a digest from the cells that damage has left. It runs on the event loop, by
 * the same scan that later fetches these cells. The jobs of threads stop at damage.
 */
export async function salvagedPage(
  request: DigestPageRequest,
  scanRange: CellStore['scanRange'],
): Promise<DigestPage> {
  const builder = new PageBuilder(request)
  let until: Uint8Array | undefined
  for (const [i, partition] of request.partitions.entries()) {
    const afterKey = i === 0 ? request.afterKey && Buffer.from(request.afterKey) : undefined
    const range = { partitions: [partition], afterKey, withoutValues: true, skipsDamage: true }
    builder.begin()
    await scanRange(range, (cell, at) => {
      builder.add(cell, at)
      if (!builder.isFull) return Visit.next
      until = new Uint8Array(cellKey(cell, at))
      return Visit.stop
    })
    builder.end(false)
    if (builder.isFull) break
  }
  return builder.take(until)
}
