import { CassioClient } from '@cassiopeia/client'
import { deepTest } from '../tiers'
import { MeasuredNode, times } from './measured-node'

let node: MeasuredNode
beforeEach(async () => {
  node = await MeasuredNode.start()
})
afterEach(() => node.close())

deepTest('budgets: busy keys: their histories keep no pooled buffers alive', async () => {
  const client = new CassioClient({ contactPoints: [node.address] })
  await client.connect()
  const change = async (key: string, calls: number) => {
    for (let i = 0; i < calls; i += 1) await client.update(key, () => `${i}`.padEnd(2_000))
  }
  try {
    await change('first', 60)
    const cost = await node.meter()
    await Promise.all(times(16, (i) => change(`key ${i}`, 1_000)))
    expect((await cost()).mib).toBeLessThan(16)
  } finally {
    await client.disconnect()
  }
})
