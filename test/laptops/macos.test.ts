import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { Child } from '../integration/processes'
import { testIf } from '../needs'

const { SYSTEMS } = require('./systems')

const missing: string[] = SYSTEMS.macos.missing()

testIf(missing.length === 0, missing.join(', '))('tour: as macOS: every step works', async () => {
  const tour = new Child(spawn(process.execPath, [join(__dirname, 'run.js'), 'macos']))
  const { code, stdout, stderr } = await tour.exited
  expect(stdout + stderr).toMatch(/ on darwin-.*\n[1-9]\d* steps passed, 0 failed\n/s)
  expect(code).toBe(0)
})
