import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Cleanup, freePorts } from './world'

/** Clusters that `cassio cluster` starts. */

/** Where a local cluster may live; whatever is left of it in the end is killed. */
export async function placeForCluster(
  cleanup: Cleanup,
  name = 'cluster',
): Promise<{ data: string; base: number; flags: string[] }> {
  const data = join(await cleanup.directory(), name)
  // `cluster add` and `replace` take the ports after those of the three founders.
  const base = await freePorts(5)
  cleanup.add(async () => {
    for (const pid of (await pidsIn(data)).filter(isRunning)) process.kill(pid, 'SIGKILL')
  })
  return { data, base, flags: ['--base-port', String(base), '--data', data] }
}

export async function pidsIn(data: string): Promise<number[]> {
  const text = await readFile(join(data, 'cluster.json'), 'utf8').catch(() => '{"nodes":[]}')
  const { nodes } = JSON.parse(text) as { nodes: { process: { pid: number } | null }[] }
  return nodes.flatMap((node) => (node.process === null ? [] : [node.process.pid]))
}

/** A process that has ended and that nobody has asked about yet does not run. */
export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return (
      process.platform !== 'linux' || !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
    )
  } catch {
    return false
  }
}
