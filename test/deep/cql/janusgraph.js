/**
 * Runs JanusGraph against `cassio cluster start --cassandra`. The program says when a node is to be
 * killed or started again, and checks its own results.
 *
 *   node test/deep/cql/janusgraph.js
 */
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { cluster, killNode, runInOwnNetwork } = require('./own-network')
const { QUICK_JAVA, folderOf, startProgram } = require('./programs')
const { fail } = require('./suite')

runInOwnNetwork('janusgraph', ['janusgraph'], async (cwd) => {
  const actions = {
    kill: () => killNode(cwd, 0),
    start: () => cluster(cwd, 'start', '--cassandra', '--detach'),
  }
  await actions.start()
  const jars = join(folderOf('janusgraph'), 'jars/*')
  const source = join(__dirname, 'janusgraph/Graphs.java')
  const program = startProgram('java', [...QUICK_JAVA, '-cp', jars, source], { cwd })
  for await (const line of createInterface({ input: program.stdout })) {
    if (Object.hasOwn(actions, line)) {
      await actions[line]()
      program.stdin.write('\n')
    } else console.log(line)
  }
  const { code, output } = await program.finished
  if (code !== 0) fail(`the program ends with ${code}`, output)
  await cluster(cwd, 'stop')
})
