/** For runners that need the port 9042, which a real Cassandra may have on this machine. */
const { execFileSync, spawnSync } = require('node:child_process')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { outputOf } = require('./programs')
const { runSuite } = require('./suite')

const CASSIO = join(__dirname, '../../../packages/cli/bin/cassio.js')
const NAMESPACES = ['--map-root-user', '--net', '--pid', '--kill-child', '--mount-proc']
const INSIDE = '--in-own-network'

/** Like `runSuite`, in namespaces for the network and for processes. All processes end with it. */
function runInOwnNetwork(name, needs, main) {
  if (process.argv.includes(INSIDE)) {
    execFileSync('ip', ['link', 'set', 'lo', 'up'])
    runSuite(name, needs, main)
  } else if (spawnSync('unshare', [...NAMESPACES, 'ip', 'link']).status !== 0) {
    console.log('left out, since this machine lacks user namespaces or ip')
  } else {
    // The shell stays as process 1, and reaps the detached nodes.
    const command = ['sh', '-c', '"$@"; exit $?', 'sh', ...process.argv, INSIDE]
    const { status } = spawnSync('unshare', [...NAMESPACES, ...command], { stdio: 'inherit' })
    process.exitCode = status ?? 1
  }
}

/** Runs `cassio cluster …` in `cwd`, and returns its JSON. */
async function cluster(cwd, ...args) {
  return JSON.parse(
    await outputOf(process.execPath, [CASSIO, 'cluster', ...args, '--json'], { cwd }),
  )
}

function killNode(cwd, index) {
  const { nodes } = JSON.parse(readFileSync(join(cwd, 'data/cluster.json'), 'utf8'))
  process.kill(nodes[index].process.pid, 'SIGKILL')
}

module.exports = { CASSIO, cluster, killNode, runInOwnNetwork }
