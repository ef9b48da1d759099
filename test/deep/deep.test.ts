import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isRunning, pidsIn, placeForCluster } from '../integration/local-clusters'
import { cassio } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { deepTest } from '../tiers'

const { killLocalClusters } = require('./leftovers')
const { Pass } = require('./pass')
const { runJobs } = require('./run-jobs')
const { isInArea, jobsOf, ROOT, STAGES } = require('./stages')
const { formatSummary, summarize } = require('./summary')

const FOREVER = 'setInterval(() => {}, 1000)'
const GOOD = 'console.log("good")'
const FINISHED = { isFinished: true, ms: 1_000, count: 1, leftOut: 0, replays: [] }

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** A stage whose jobs are named 0, 1 and so on, and get their seed as the variable SEED. */
function stage(name: string, scripts: string[], { weight = 1, isRandom = false } = {}) {
  const jobs = scripts.map((script, i) => ({
    name: `${i}`,
    isRandom,
    command: (seed: number) => ({ args: ['-e', script], env: { SEED: `${seed}` } }),
  }))
  const count = (line: string) => Number(line === 'good')
  return { name, weight, unit: 'things', count, jobs: () => jobs }
}

async function run(jobs: object[], options: object = {}, pass = new Pass('code')) {
  const { signal } = new AbortController()
  await runJobs(pass, jobs, { totalMs: 600_000, slots: 1, onOutcome() {}, signal, ...options })
  return pass
}

const nextOf = (pass: typeof Pass, jobs: object[], leftMs = 60_000) =>
  pass.next(jobs, { leftMs, begun: new Set() })?.id

test('deep: jobs that finish: an exit code or a line fails one, and the next still runs', async () => {
  const scripts = ['process.exit(1)', 'console.error("replay: again")', `${GOOD}; ${GOOD}`]
  const jobs = jobsOf([stage('a', scripts)])
  const summary = summarize(await run(jobs), jobs, jobs)
  expect(summary).toMatchObject({
    stages: [{ name: 'a', done: 3, left: 0, failures: 2, count: 2 }],
    failures: [
      { job: 'a 0', replay: expect.stringMatching(/^SEED=\d+ node -e process.exit/) },
      { job: 'a 1', replay: 'again' },
    ],
  })
  expect(formatSummary(summary)).toMatch(/a 1\n +again\n\nThe pass is whole.* 2 failures/)
})

test('deep: jobs that never end: each is stopped, which is no failure', async () => {
  const cwd = await cleanup.directory()
  const forever = (name: string) => `require('node:fs').writeFileSync('${name}', ''); ${FOREVER}`
  const jobs = jobsOf([stage('a', [forever('0'), forever('1'), GOOD])])
  // This clock stands still, and the test decides when the time is over.
  const clock = { nowMs: () => 0, after: jest.fn((_ms: number, _stop: () => void) => () => {}) }
  const running = run(jobs, { totalMs: 200, slots: 2, cwd, clock })
  const [afterMs, stop] = clock.after.mock.calls[0]!
  cleanup.add(stop)
  expect(afterMs).toBe(200)
  await until('both jobs run', () => ['0', '1'].every((name) => existsSync(join(cwd, name))))
  stop()
  const summary = summarize(await running, jobs, jobs)
  expect(summary).toMatchObject({ stopped: [{ job: 'a 0' }, { job: 'a 1' }], failures: [] })
  expect(formatSummary(summary)).toContain("3 of the pass's 3 jobs are not done")
})

test('deep: a job is stopped after a failure: the failure counts, and its workers end', async () => {
  const directory = await cleanup.directory()
  const script = `
    const { pid } = require('node:child_process').spawn(process.execPath, ['-e', '${FOREVER}'])
    require('node:fs').writeSync(1, 'replay: ' + pid + '\\n')
    require('node:fs').writeFileSync('failed', '')`
  const jobs = jobsOf([stage('a', [script, GOOD])])
  const controller = new AbortController()
  const running = run(jobs, { cwd: directory, signal: controller.signal })
  await until('the job has failed', () => existsSync(join(directory, 'failed')))
  controller.abort()
  const { failures, jobsLeft } = summarize(await running, jobs, jobs)
  expect([failures.length, jobsLeft]).toEqual([1, 2])
  await until('the worker has ended', () => !isRunning(Number(failures[0].replay)))
})

deepTest('deep: a job of Jest: its tests are counted', async () => {
  const job = jobsOf(STAGES).find(({ id }: { id: string }) => /^seeds .*values\/json-text/.test(id))
  // A random job would be repeated until the time is over.
  const once = { ...job, isRandom: false }
  const { count, replays } = (await run([once], { cwd: ROOT, env: process.env })).recordOf(job)
  expect([count > 0, replays]).toEqual([true, []])
})

test('deep: a stopped job has left a local cluster: its nodes are killed', async () => {
  const { data, flags } = await placeForCluster(cleanup)
  await cassio(['cluster', 'start', '--nodes', '1', '--detach', ...flags], cleanup)
  const [pid] = await pidsIn(data)
  killLocalClusters(`${dirname(data)}-other`)
  expect(isRunning(pid!)).toBe(true)
  killLocalClusters(dirname(data))
  await until('the node has ended', () => !isRunning(pid!))
})

test('deep: a stored pass: the next run does only what is left, and keeps the failures', async () => {
  const path = join(await cleanup.directory(), 'pass.json')
  const jobs = jobsOf([stage('a', ['process.exit(1)']), stage('b', [GOOD])])
  ;(await run(jobs.slice(0, 1))).save(path)
  const ran: string[] = []
  const pass = await run(
    jobs,
    { onOutcome: ({ id }: { id: string }) => ran.push(id) },
    Pass.load(path),
  )
  expect(ran).toEqual(['b 0'])
  expect(summarize(pass, jobs.slice(1), jobs)).toMatchObject({ failures: [{ job: 'a 0' }] })
})

test('deep: the pass is whole and time is left: random jobs go on with new seeds', async () => {
  const random = stage('a', ['console.log(process.env.SEED)'], { isRandom: true })
  const controller = new AbortController()
  const seeds: string[] = []
  const onOutcome = (_: unknown, { lines }: { lines: string[] }) => {
    if (seeds.push(lines[0]!) === 4) controller.abort()
  }
  await run(jobsOf([random, stage('b', [GOOD])]), { onOutcome, signal: controller.signal })
  expect([seeds[1], new Set(seeds).size]).toEqual(['good', 4])
})

test('deep: a job lacks a program: the pass is not whole, and the next run tries again', async () => {
  const jobs = jobsOf([stage('a', ['console.log("left out, since helm is missing")'])])
  const pass = await run(jobs)
  expect(summarize(pass, jobs, jobs)).toMatchObject({ incomplete: ['a 0'], jobsLeft: 1 })
  expect(nextOf(pass, jobs)).toBe('a 0')
})

test('deep: a job that was stopped: starts first, unless the time is too short again', () => {
  const jobs = jobsOf([stage('a', ['', ''])])
  const pass = new Pass('code')
  pass.add(jobs[1], { ...FINISHED, isFinished: false, ms: 30_000 })
  expect([nextOf(pass, jobs, 31_000), nextOf(pass, jobs, 29_000)]).toEqual(['a 1', 'a 0'])
})

test('deep: stages with weights 1 and 3: share the time in that ratio', () => {
  const eight = Array(8).fill('')
  const jobs = jobsOf([stage('a', eight), stage('b', eight, { weight: 3 })])
  const pass = new Pass('code')
  for (const _ of eight) pass.add({ id: nextOf(pass, jobs) }, FINISHED)
  expect(summarize(pass, jobs, jobs).stages).toMatchObject([{ done: 2 }, { done: 6 }])
})

test.each([
  ['faults', /faults .*bit-flip.*faults .*crash/],
  ['storage', /seeds packages\/storage\/test\/lockstep/],
  ['formats', /^full test\/formats\//],
  ['test/sim/overload', /^full test\/sim\/overload\//],
  ['fuzz', /fuzz-native .*fuzz-dns .*fuzz-backups .*fuzz-backups /],
])('deep: the area %s: has its jobs', (area, expected) => {
  const jobs = jobsOf(STAGES).filter((job: object) => isInArea(job, area))
  expect(jobs.map(({ id }: { id: string }) => id).join()).toMatch(expected)
})

test('deep: a file with tiers but no seeds: runs once, in the stage full', () => {
  const stagesOf = (file: string) =>
    jobsOf(STAGES)
      .filter(({ path }: { path?: string }) => path === file)
      .map(({ stage }: { stage: { name: string } }) => stage.name)
  expect(stagesOf('test/formats/sql.test.ts')).toEqual(['full'])
  expect(stagesOf('test/sim/sql.test.ts')).toEqual(['full', 'seeds'])
})

test('deep: each stage: has jobs, whose ids are unique', () => {
  const jobs: { id: string; stage: object }[] = jobsOf(STAGES)
  expect(new Set(jobs.map(({ stage }) => stage)).size).toBe(STAGES.length)
  expect(new Set(jobs.map(({ id }) => id)).size).toBe(jobs.length)
})

test.each([
  ['--minutes=0', '--minutes'],
  ['--jobs=x', '--jobs'],
  ['--only=all', 'area all'],
  ['nowhere', 'area nowhere'],
  ['--hours=1', '--hours'],
])('deep: %s: refused', (flag, named) => {
  const { status, stderr } = spawnSync(process.execPath, ['test/deep/deep.js', flag], { cwd: ROOT })
  expect([status, `${stderr}`.split('\n')[0]]).toEqual([2, expect.stringContaining(named)])
})
