import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { temporaryDirectory } from '../../../src'

/** The job leaves a buffer as garbage, and signals when V8 has collected it. */
const JOB = `
  const registry = new FinalizationRegistry((flag) => {
    Atomics.store(flag, 0, 1)
    Atomics.notify(flag, 0)
  })
  exports.run = async (flag) => registry.register(Buffer.alloc(8 * 2 ** 20).buffer, flag)
`

test('worker threads: idle after a job: its buffers are collected', async () => {
  const { path, remove } = await temporaryDirectory('cassiopeia-env')
  const module = `${path}/job.js`
  writeFileSync(module, JOB)
  const program = `
    const { collectIdleWorkers, nodePorts } = require(${JSON.stringify(require.resolve('../../../dist'))})
    collectIdleWorkers(1)
    const module = ${JSON.stringify(module)}
    const worker = nodePorts().workers.start({ run: require(module).run, module, name: 'run' })
    const flag = new Int32Array(new SharedArrayBuffer(4))
    worker.run(flag).then(() => {
      Atomics.wait(flag, 0, 0)
      console.log('collected')
    })
  `
  // The flag keeps V8 from collecting an idle heap by itself.
  const args = ['--no-memory-reducer', '-e', program]
  const ended = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 20_000 })
  await remove()
  expect([ended.stderr, ended.stdout, ended.status]).toEqual(['', 'collected\n', 0])
})
