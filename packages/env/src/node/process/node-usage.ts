import { performance } from 'node:perf_hooks'
import type { DiskPace } from '../../ports/disk-pace'
import type { MemoryLimit, Usage } from '../../ports/usage'
import { diskPace } from '../threads/thread-pool'
import { findMemoryLimit } from './control-groups'
import { thisProcess } from './dedicated-process'

/** Architectures with 32-bit addresses, as Node.js names them. All others have 64 bits. */
const NARROW: readonly string[] = ['arm', 'ia32', 'mips', 'mipsel']

export class NodeUsage implements Usage {
  readonly archBits = NARROW.includes(process.arch) ? 32 : 64
  readonly diskPace: DiskPace = diskPace

  processorMs(): { user: number; system: number } {
    const { user, system } = process.cpuUsage()
    return { user: user / 1000, system: system / 1000 }
  }

  loopActiveMs(): number {
    return performance.eventLoopUtilization().active
  }

  residentBytes(): number {
    return process.memoryUsage.rss()
  }

  memoryLimit(): MemoryLimit {
    return { ...findMemoryLimit(), isDedicated: thisProcess.isDedicated }
  }

  diskReads(): number {
    return process.resourceUsage().fsRead
  }
}
