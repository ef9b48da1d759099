import { Simulation } from '@cassiopeia/env'
import { openStore } from '@cassiopeia/storage'
import { filesOf, frozen, putFiles } from './frozen'

const OPTIONS = { directory: '/data' }

async function makeStore() {
  const sim = new Simulation({ seed: 1 })
  const machine = sim.process('store')
  await sim.run(async () => {
    await using store = await openStore(OPTIONS, machine.ports)
    await store.set('key', 'value')
  })
  return filesOf(machine)
}

test('watermarks of format 1: the store opens, but not without its log', async () => {
  const files = await frozen('watermarks-1', makeStore)
  const sim = new Simulation({ seed: 1 })
  const [whole, harmed] = [sim.process('whole'), sim.process('harmed')]
  putFiles(whole, files)
  putFiles(
    harmed,
    Object.fromEntries(Object.entries(files).filter(([path]) => !path.endsWith('.log'))),
  )
  await sim.run(async () => {
    await using store = await openStore(OPTIONS, whole.ports)
    expect(String(await store.get('key'))).toBe('value')
    await expect(openStore(OPTIONS, harmed.ports)).rejects.toThrow('more had been synced')
  })
})
