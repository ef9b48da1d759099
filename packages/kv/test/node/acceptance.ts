import type { SimFileSystem } from '@cassiopeia/env'

/** Accepts any damage as if the node had reported it. This spares a test the start that does so. */
export function acceptAsReported(disk: SimFileSystem): void {
  for (const path of ['replicas', 'votes', 'map'].map((loss) => `/data/reported-${loss}`)) {
    if (!disk.paths().includes(path)) disk.put(path, Buffer.alloc(0))
  }
  disk.put('/data/accept-damage', Buffer.alloc(0))
}
