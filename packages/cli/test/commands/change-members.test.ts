/** @jest-sandbox */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { watchForStop } from '../../src/commands/cluster/change-members'
import { type NodeState, writeState } from '../../src/local-cluster/state-file'

test('change of members: the cluster is stopped meanwhile: that is reported once', () => {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-'))
  const record = (process: NodeState['process']) => {
    const nodes = [{ port: 1, process }]
    writeState(directory, { version: 1, replicationFactor: 1, secretFile: null, nodes })
    jest.advanceTimersByTime(5_000)
  }
  const report = jest.fn()
  jest.useFakeTimers()
  const end = watchForStop(directory, report)
  try {
    record({ pid: process.pid, startedAs: null })
    expect(report).not.toHaveBeenCalled()
    record(null)
    expect(report.mock.calls).toEqual([[expect.stringContaining('cassio cluster start')]])
  } finally {
    end()
    jest.useRealTimers()
    rmSync(directory, { recursive: true })
  }
})
