/** Limits the memory of single processes, their page cache included, as a container does. */
const { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')

class MemoryLimits {
  /** @param parent The folder of a memory cgroup, of version 1 or 2, in which we may make others. */
  constructor(parent, bytes) {
    Object.assign(this, { parent, bytes, folders: [] })
  }

  /** Makes a cgroup. @returns the words before a command that run it there. */
  add() {
    const folder = join(this.parent, `cassio-bench-${process.pid}-${this.folders.length}`)
    mkdirSync(folder)
    this.folders.push(folder)
    writeFileSync(firstOf(folder, 'memory.max', 'memory.limit_in_bytes'), String(this.bytes))
    return ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', folder]
  }

  /** How many processes the kernel has killed for their memory. */
  get kills() {
    return this.folders.reduce((sum, folder) => {
      const events = readFileSync(firstOf(folder, 'memory.events', 'memory.oom_control'), 'latin1')
      return sum + Number(/^oom_kill (\d+)/m.exec(events)[1])
    }, 0)
  }

  /** Call it when their processes have ended. */
  close() {
    for (const folder of this.folders.splice(0)) rmdirSync(folder)
  }
}

const firstOf = (folder, ...names) => names.map((name) => join(folder, name)).find(existsSync)

module.exports = { MemoryLimits }
