import { makeCell, openClient, simulate } from '../support'

test('replay: on Windows, after a kill: the last segment is replaced, and its cell is read', async () => {
  const { sim, node } = simulate(1)
  node.disk.followsWindows = true
  const cell = makeCell({ key: 'a', ms: 1, value: 'one' })
  await sim.run(async () => (await openClient(node.ports)).write(cell))
  node.restart()
  expect(await sim.run(async () => (await openClient(node.ports)).read('a'))).toEqual(cell)
})
