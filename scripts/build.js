/**
 * `npm run build`: compiles the packages and bundles the command, side by side. Each of the two
 * does nothing if its sources are unchanged. `npm run clean` makes them start anew.
 */
const { spawn } = require('node:child_process')
const { join } = require('node:path')

const STEPS = [['node_modules/typescript/bin/tsc', '-b'], ['scripts/bundle.js']]

for (const args of STEPS) {
  const step = spawn(process.execPath, args, { cwd: join(__dirname, '..'), stdio: 'inherit' })
  step.on('exit', (code) => {
    if (code !== 0) process.exitCode = code ?? 1
  })
}
