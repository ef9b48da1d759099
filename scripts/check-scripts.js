/**
 * Checks the types of `bench` and `scripts`, apart from the files without annotations, which
 * `tsconfig.scripts.json` excludes. The compiler checks an excluded file too if another file requires
 * it, so the errors in those files are dropped here.
 */
const { spawnSync } = require('node:child_process')
const { join } = require('node:path')
const { exclude } = require('../tsconfig.scripts.json')
const { tsc } = require('./side-by-side')

const { stdout, stderr, status } = spawnSync(
  process.execPath,
  tsc('-p', 'tsconfig.scripts.json', '--pretty', 'false'),
  { cwd: join(__dirname, '..'), encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY },
)
// An error begins with `PATH(LINE,COLUMN)`, and continues on indented lines.
const all = stdout.split(/^(?=\S)/m).filter((error) => error.trim() !== '')
const errors = all.filter((error) => !exclude.includes(error.split('(', 1)[0]))
const hasCrashed = status === null || stderr !== '' || (status !== 0 && all.length === 0)
process.stderr.write(stderr + errors.join(''))
if (hasCrashed || errors.length > 0) process.exitCode = 1
