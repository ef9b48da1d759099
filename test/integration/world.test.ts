import { freePorts } from './world'

test('free ports: small and large requests at the same time: no port is given twice', async () => {
  const counts = [1, 3, 49, 50, 120, 1, 30, 30]
  const bases = await Promise.all(counts.map(freePorts))
  const ports = bases.flatMap((base, i) => Array.from({ length: counts[i]! }, (_, k) => base + k))
  expect(new Set(ports).size).toBe(ports.length)
})
