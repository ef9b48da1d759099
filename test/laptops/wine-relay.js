/**
 * Under Wine, Node cannot use pipes that it inherits from Linux. So this runs a second Node with
 * pipes of Windows, and appends its output to a file.
 *
 *   wine node.exe wine-relay.js FILE ARGUMENT...
 */
const { spawn } = require('node:child_process')
const { appendFileSync } = require('node:fs')

const [path, ...args] = process.argv.slice(2)
const child = spawn(process.execPath, args)
child.stdin.end()
for (const output of [child.stdout, child.stderr]) {
  output.on('data', (bytes) => appendFileSync(path, bytes))
}
child.on('close', (code) => process.exit(code ?? 1))
