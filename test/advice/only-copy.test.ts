/** Damage to an only copy that no read meets. */
import { heedSection } from './heed'
import { Operator } from './operator'
import { DATA } from './simulated-node'

const LAYOUT = {
  nodes: 1,
  flags: '--memtable-bytes 64KiB --repair-full-interval-ms 600000',
  limitMs: 1_800_000,
}

for (const isTyped of [true, false]) {
  const finder = isTyped ? 'repair --full' : 'the regular full comparison'
  Operator.test(`an only copy has a bad block: ${finder} finds it`, LAYOUT, async (operator) => {
    const code = heedSection('A disk is damaged')
    await operator.writeTables()
    await operator.type(code('cassio repair --full'))
    await operator.simulation.sleep(10_000)
    const disk = operator.disk(0)
    const table = disk.paths().find((path) => path.endsWith('.table'))!
    disk.flipBit(table, 800)
    if (isTyped) {
      const printed = await operator.terminal.type(code('cassio repair --full'), [1])
      expect(printed).toContain('a damaged block')
    } else await operator.simulation.sleep(600_000)
    await operator.status('data-damaged')
    await operator.type(`touch ${DATA}/${code('accept-damage')}`)
    await operator.start(0)
    await operator.type(code('cassio repair --full'))
    const { keys } = operator
    const values = await operator.withClient((client) => client.getMany(keys))
    operator.keys = keys.filter((key, i) => values[i] === key)
    expect(keys.length - operator.keys.length).toBeLessThan(10)
  })
}

for (const stop of ['stops', 'is killed a minute later']) {
  Operator.test(
    `the commit log is deleted, and the only node ${stop}: nothing is lost`,
    { nodes: 1, flags: '--sync periodic' },
    async (operator) => {
      const disk = operator.disk(0)
      // A flush would leave so large a value in the log.
      const large = 'x'.repeat(100_000)
      await operator.withClient((client) => client.set('large', large))
      for (const path of disk.paths()) if (path.endsWith('.log')) disk.unlink(path)
      await operator.withClient((client) => client.set('later', 1))
      if (stop === 'stops') await operator.machines[0]!.node!.close()
      else await operator.simulation.sleep(65_000)
      await operator.start(0)
      expect(operator.machines[0]!.refusals).toEqual([])
      const values = await operator.withClient((client) => client.getMany(['large', 'later']))
      expect(values).toEqual([large, 1])
    },
  )
}
