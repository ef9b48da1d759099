const { spawn } = require('node:child_process')
const { join } = require('node:path')

/** Runs scripts of Node at the same time. This process fails if one of them does. */
function runSideBySide(...commands) {
  // The compiler and esbuild are Go programs, which spend a fifth of their time on garbage.
  const env = { GOGC: '300', ...process.env }
  const options = { cwd: join(__dirname, '..'), env, stdio: 'inherit' }
  for (const args of commands) {
    spawn(process.execPath, args, options).on('exit', (code) => {
      if (code !== 0) process.exitCode = code ?? 1
    })
  }
}

/** Returns the command of the compiler. More checkers than one repeat much of each other's work. */
const tsc = (...args) => ['node_modules/typescript/bin/tsc', ...args, '--checkers', '1']

module.exports = { runSideBySide, tsc }
