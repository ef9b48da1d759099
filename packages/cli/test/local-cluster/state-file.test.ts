import fs, { cpSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { portOf } from '../../src/local-cluster/ports'
import {
  type ClusterState,
  nodeLogPath,
  parseState,
  portOfFolder,
  readState,
  restoreState,
  statePath,
  withoutProcesses,
  writeState,
} from '../../src/local-cluster/state-file'

const STATE: ClusterState = {
  version: 1,
  replicationFactor: 3,
  secretFile: null,
  nodes: [
    { port: 9000, process: { pid: 4321, startedAs: 'boot:12' } },
    { port: 9001, process: { pid: 4322, startedAs: null } },
    { port: 9002, process: null },
  ],
}

describe('state file', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-state-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('a saved state: is read back, and no temporary file is left', () => {
    const deep = join(directory, 'a', 'b')
    writeState(deep, STATE)
    expect(readState(deep)).toMatchObject(STATE)
    expect(readdirSync(deep)).toEqual(['cluster.json'])
  })

  test('a full disk: an existing file is overwritten in place, and a new one fails', () => {
    writeState(directory, STATE)
    const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    const write = jest.spyOn(fs, 'writeFileSync').mockImplementation(() => {
      throw full
    })
    try {
      const stopped = withoutProcesses(STATE)
      writeState(directory, stopped)
      expect(readState(directory)).toMatchObject(stopped)
      expect(readdirSync(directory)).toEqual(['cluster.json'])
      expect(() => writeState(join(directory, 'new'), STATE)).toThrow(full)
    } finally {
      write.mockRestore()
    }
  })

  test('no file: no cluster', () => {
    expect(readState(directory)).toBeUndefined()
  })

  test('a failed start: leaves the previous state', () => {
    writeState(directory, STATE)
    restoreState(directory, undefined)
    expect(readState(directory)).toBeUndefined()
    restoreState(directory, STATE)
    expect(readState(directory)).toMatchObject(STATE)
  })

  test('a copy of the directory: has no processes; a new name changes nothing', () => {
    const [from, copy, moved] = ['from', 'copy', 'moved'].map((name) => join(directory, name))
    writeState(from!, STATE)
    cpSync(from!, copy!, { recursive: true })
    const stopped = STATE.nodes.map(({ port }) => ({ port, process: null }))
    expect(readState(copy!)).toMatchObject({ ...STATE, nodes: stopped })
    renameSync(from!, moved!)
    expect(readState(moved!)).toMatchObject(STATE)
  })

  test('written by an earlier version: is read as it is', () => {
    writeFileSync(statePath(directory), JSON.stringify(STATE))
    expect(readState(directory)).toEqual(STATE)
  })

  test('a file with other content: is an error that names it', () => {
    writeFileSync(statePath(directory), '{"version":1}')
    expect(() => readState(directory)).toThrow(/cluster\.json is not the state file/)
  })

  test.each<[string, unknown]>([
    ['no JSON', 'x'],
    ['null', null],
    ['another version', { ...STATE, version: 2 }],
    ['no nodes', { ...STATE, nodes: [] }],
    ['a null node', { ...STATE, nodes: [null] }],
    ['a bad port', { ...STATE, nodes: [{ port: 'x', process: null }] }],
    ['pid 0, which would be our own group', { ...STATE, nodes: [node(0)] }],
    ['a negative pid, which would be a group', { ...STATE, nodes: [node(-1)] }],
    ['no process', { ...STATE, nodes: [{ port: 1 }] }],
    ['a bad secret file', { ...STATE, secretFile: 5 }],
  ])('%s: is not a valid state', (_, state) => {
    expect(parseState(typeof state === 'string' ? state : JSON.stringify(state))).toBeUndefined()
  })

  test('a node beyond 127.0.0.1: is found again, as is its folder', () => {
    const port = portOf('127.0.0.2:9042')
    const nodes = [{ port, process: null }]
    writeState(directory, { ...STATE, nodes })
    expect(readState(directory)?.nodes).toEqual(nodes)
    expect(nodeLogPath('data', port)).toBe(join('data', '127.0.0.2-9042', 'node.log'))
    expect(['127.0.0.2-9042', '9042', 'secret'].map(portOfFolder)).toEqual([port, 9042, undefined])
  })

  test('logs: are in the data directory of their node', () => {
    expect(nodeLogPath('data', 9000)).toBe(join('data', '9000', 'node.log'))
  })
})

function node(pid: number) {
  return { port: 1, process: { pid, startedAs: null } }
}
