import { execFileSync } from 'node:child_process'
import { getPriority } from 'node:os'
import { join } from 'node:path'

const USUAL = getPriority()
const LOWER = Math.min(USUAL + 5, 19)
const onLinux = process.platform === 'linux' ? describe : describe.skip

/** Runs `work` in a new process, and returns the distinct nice levels of each kind of thread. */
function levelsAfter(work: string): unknown {
  const program = `
    const env = require(${JSON.stringify(join(__dirname, '../../../dist'))})
    const threads = () => fs.readdirSync('/proc/self/task').map(Number)
    const levels = (ids) => [...new Set(ids.map((id) => os.getPriority(id)))]
    const startPool = () => fs.access('.', () => {})
    const first = threads()
    ${work}
    console.log(JSON.stringify({
      main: levels([process.pid]),
      v8: levels(first.filter((id) => id !== process.pid)),
      pool: levels(threads().filter((id) => !first.includes(id))),
    }))`
  return JSON.parse(execFileSync(process.execPath, ['-e', program], { encoding: 'utf8' }))
}

onLinux('thread priorities', () => {
  test.each([
    ["a node: only V8's threads yield", 'env.dedicateProcess(); startPool()', USUAL, LOWER],
    [
      'a pool that started early: does not yield',
      'startPool(); env.dedicateProcess()',
      USUAL,
      USUAL,
    ],
    [
      'a background process: all threads yield',
      'env.lowerProcessPriority(); startPool()',
      LOWER,
      LOWER,
    ],
  ])('%s', (_, work, main, v8) => {
    expect(levelsAfter(work)).toEqual({ main: [main], v8: [v8], pool: [main] })
  })
})
