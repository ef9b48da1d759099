/**
 * Runs the Cassandra vector stores of LangChain and LlamaIndex against three nodes. The program
 * says when a node is to be killed or started again, and checks its own results.
 *
 *   node test/deep/cql/vector-stores.js
 */
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { folderOf, startProgram } = require('./programs')
const { startNodes, withServer } = require('./servers')
const { fail, runSuite } = require('./suite')

runSuite('vector-stores', ['langchain'], (directory) =>
  withServer(startNodes(directory, { nodes: 3 }), async (nodes) => {
    const program = startProgram(
      join(folderOf('langchain'), 'bin/python'),
      ['-u', join(__dirname, 'vector-stores/stores.py'), `${nodes.port}`, ...nodes.hosts],
      { cwd: directory, env: { LANGSMITH_TRACING: 'false', OPENBLAS_NUM_THREADS: '1' } },
    )
    for await (const line of createInterface({ input: program.stdout })) {
      if (line === 'kill' || line === 'restart') {
        await nodes[line](0)
        program.stdin.write('\n')
      } else console.log(line)
    }
    const { code, output } = await program.finished
    if (code !== 0) fail(`the program ends with ${code}`, output)
  }),
)
