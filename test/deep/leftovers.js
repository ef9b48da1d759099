const { spawnSync } = require('node:child_process')

/**
 * Kills the nodes whose data lies below `directory`. Those of `cassio cluster start` have process
 * groups of their own, so they outlive a job that is stopped.
 */
function killLocalClusters(directory) {
  const { stdout } = spawnSync('ps', ['-A', '-ww', '-o', 'pid=,args='], { encoding: 'utf8' })
  for (const line of stdout?.split('\n') ?? []) {
    if (!line.includes(` --data ${directory}/`)) continue
    try {
      process.kill(Number.parseInt(line, 10), 'SIGKILL')
    } catch (error) {
      if (error.code !== 'ESRCH') throw error
    }
  }
}

module.exports = { killLocalClusters }
