import { setTimeout as pause } from 'node:timers/promises'
import { shellWord } from '@cassiopeia/env'
import { ExitCode } from '../process/exit-codes'
import type { Notices } from '../shell/notices'
import { renderDeath } from './launcher'
import type { ClusterPlan } from './node-arguments'
import type { NodeProcess } from './node-process'
import { readState } from './state-file'
import { isNodeRunning } from './stop-processes'

const POLL_EVERY_MS = 500

/** Reports nodes that end unexpectedly. */
export class DeathWatch {
  /** Whether all nodes have ended. Nodes that run after that belong to a later start. */
  isOver = false
  private isEnded = false
  private readonly allEnded: Promise<number>

  constructor(plan: ClusterPlan, processes: readonly NodeProcess[], notices: Notices) {
    const ends = processes.map(async (each) => {
      const exit = await each.exited
      const wasStopped = exit.code === 0
      if (this.isEnded) return wasStopped
      if (wasStopped) {
        notices.report(
          `node ${each.address} ${exit.hasLeft ? 'has left the cluster' : 'was stopped'}`,
        )
      } else {
        const directory = shellWord(plan.directory)
        const again = `start it again with: cassio cluster start --detach --data ${directory}`
        notices.report(`${renderDeath(plan.directory, each, exit)}\n${again}`)
      }
      return wasStopped
    })
    this.allEnded = Promise.all(ends).then(async (stopped) => {
      // Also wait for nodes that were added later, which are not children of this process.
      while (readState(plan.directory)?.nodes.some(isNodeRunning)) await pause(POLL_EVERY_MS)
      this.isOver = true
      return stopped.every(Boolean) ? ExitCode.ok : ExitCode.error
    })
  }

  /** Resolves with the exit code when `signal` is aborted, or when no node is left. */
  untilOver(signal: AbortSignal): Promise<number> {
    const aborted = new Promise<number>((resolve) => {
      if (signal.aborted) resolve(ExitCode.ok)
      signal.addEventListener('abort', () => resolve(ExitCode.ok), { once: true })
    })
    return Promise.race([aborted, this.allEnded])
  }

  /** Call this before stopping the nodes, so that their exits are not reported. */
  end(): void {
    this.isEnded = true
  }
}
