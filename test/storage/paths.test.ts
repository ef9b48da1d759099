import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, unlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InlineWorkers, nodePorts } from '@cassiopeia/env'
import { openStore } from '@cassiopeia/storage'

test('a store stays in its directory when its path begins to lead elsewhere', async () => {
  const root = mkdtempSync(join(tmpdir(), 'cassio-paths-'))
  const [first, second, link] = [join(root, 'first'), join(root, 'second'), join(root, 'link')]
  const real = nodePorts()
  const ports = { ...real, workers: new InlineWorkers(real) }
  try {
    for (const directory of [first, second]) mkdirSync(directory)
    symlinkSync(first, link, 'junction')
    const store = await openStore({ directory: link }, ports)
    try {
      unlinkSync(link)
      symlinkSync(second, link, 'junction')
      await store.set('key', 'value')
      await store.flush()
    } finally {
      await store.close()
    }
    expect(readdirSync(second)).toEqual([])
    expect(readdirSync(join(first, 'tables'))).toHaveLength(1)
  } finally {
    rmSync(root, { recursive: true })
  }
})
