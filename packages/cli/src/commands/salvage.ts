import { nodePorts } from '@cassiopeia/env'
import { loadSalvage, type Salvaged } from '@cassiopeia/server'
import { ExitCode } from '../process/exit-codes'
import { type Io, write } from '../process/io'
import { ProgressLine } from '../process/progress-line'

export interface SalvageFlags {
  readonly setAside?: boolean
  readonly json?: boolean
}

const CAVEATS = [
  'May be missing: the writes in damaged or missing files, and in SSTables that were deleted.',
  'May have come back: deleted or overwritten values, if their newer version is missing, if',
  'compaction had not yet removed their SSTable, or if an old log segment had to stand in for',
  'a damaged or missing SSTable. Purged keyspaces stay away.',
]

export async function runSalvage(directory: string, flags: SalvageFlags, io: Io): Promise<number> {
  const ports = nodePorts()
  const progress = new ProgressLine(io.errors, () => ports.clock.monotonicMs())
  const request = {
    withSetAside: flags.setAside === true,
    onProgress: (store: string, done: number, files: number) =>
      progress.show(`${store}: ${done} of ${files} files`),
  }
  const stores = await loadSalvage()
    .salvageNode(directory.replace(/(.)\/+$/, '$1'), request, ports)
    .finally(() => progress.clear())
  const caveats = stores.length > 0 ? [CAVEATS[0]!, CAVEATS.slice(1).join(' ')] : []
  const lines = flags.json ? [JSON.stringify({ stores, caveats })] : render(stores, flags)
  await write(io, `${lines.join('\n')}\n`)
  return stores.length > 0 ? ExitCode.ok : ExitCode.no
}

function render(stores: readonly Salvaged[], { setAside }: SalvageFlags): string[] {
  if (stores.length === 0) {
    const more = setAside
      ? 'No files are set aside, or other nodes have all their data.'
      : 'After accept-damage, add --set-aside.'
    return [`No manifest is lost, so nothing was changed. ${more}`]
  }
  return [
    ...stores.flatMap(({ directory, tables, segments, cells, droppedCells, ...files }) => [
      `${directory}: salvaged ${cells} cells; SSTables: ${tables}, commit log segments: ${segments}`,
      `  cells left out, as of indexes, moved partitions and purged keyspaces: ${droppedCells}`,
      `  former files kept as NAME.salvaged-TIME, until you delete them: ${files.kept.length}`,
      ...files.damaged.map(
        ({ path, bytes, values }) =>
          `  damaged or unfinished: ${path} (unreadable bytes: ${bytes}, large values: ${values})`,
      ),
      ...files.missing.map((path) => `  missing: ${path}`),
    ]),
    ...CAVEATS,
    'Start the node now. It copies from other nodes what they have, and builds its indexes again.',
  ]
}
