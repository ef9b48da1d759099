const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { existsSync } = require('node:fs')

/**
 * Runs a program to its end.
 *
 * @returns what it said.
 * @throws Error with what it said, when it fails; with code 'ENOENT' when there is no such program.
 */
async function run(program, args, { signal, env }) {
  // npm is a script there, which only a shell starts.
  const shell = process.platform === 'win32' && program === 'npm'
  const child = spawn(program, args, { signal, env, shell, stdio: ['ignore', 'pipe', 'pipe'] })
  let said = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text) => {
      said += text
    })
  }
  const [code, killedBy] = await once(child, 'close').catch((error) => {
    if (error.code !== 'ENOENT' || !existsSync(program)) throw error
    throw new Error(`${program} cannot run here: its libraries are missing, glibc first of all`)
  })
  if (code === 0) return said
  throw new Error(`${program} ended with ${killedBy ?? `exit code ${code}`}:\n${said}`)
}

module.exports = { run }
