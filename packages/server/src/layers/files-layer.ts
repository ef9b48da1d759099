import { Files } from '@cassiopeia/files'
import type { Layer, LayerHost } from '@cassiopeia/kv'
import { FileSweeper } from '../services/files/file-sweeper'
import { NodeFileStore } from '../services/files/node-file-store'

/** Removes the chunks that abandoned uploads of files have left behind. */
export function filesLayer({ node, membership, time }: LayerHost): Layer<FileSweeper> {
  const owner = {
    isReadOnly: node.settings.readOnly,
    wallMs: () => node.wallMs(),
    view: () => membership.view,
    files: () => new Files(new NodeFileStore(node)),
    warn: (message: string, fields: object) =>
      node.transport.repeatedLines.warn(message, { ...fields }),
  }
  const sweeper = new FileSweeper(owner, time.nowMs)
  return {
    service: sweeper,
    // The sweeper removes files at most once an hour, so a rare tick is enough.
    jobs: [{ intervalMs: 60_000, toleranceMs: 1_000, run: (nowMs) => sweeper.tick(nowMs) }],
  }
}
