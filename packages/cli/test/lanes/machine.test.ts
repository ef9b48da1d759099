import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { nodePortsWithHttp } from '@cassiopeia/env'
import { Machine } from '../../src/lanes/machine'

const onLinux = process.platform === 'linux' ? test : test.skip

onLinux('the data directory is a link: lanes start where it led at first', async () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'cassio-machine-')))
  const [link, target] = [join(directory, 'link'), join(directory, 'target')]
  try {
    mkdirSync(target)
    symlinkSync(target, link)
    const listen = '127.0.0.1:9000'
    const options = { listen, members: [listen], dataDirectory: link, ports: nodePortsWithHttp() }
    const machine = (await Machine.open('2', options))!
    expect(machine.firstOptions().dataDirectory).toBe(target)
    expect(machine.otherOptions(1, {}).dataDirectory).toBe(join(target, 'lanes', '1'))
  } finally {
    rmSync(directory, { recursive: true })
  }
})
