import { makeWorld } from './disk-world'

const REFUSED = { code: 'EPERM' }

/** A machine that has the files /a and /b, and has /a open. */
async function withOpenFile(followsWindows: boolean) {
  const { simulation, node } = makeWorld()
  node.disk.followsWindows = followsWindows
  for (const path of ['/a', '/b']) node.disk.put(path, Buffer.from(path))
  const { disk } = node.ports
  return { simulation, node, disk, file: await simulation.run(disk.open('/a', 'read')) }
}

test("Windows' rules: a rename onto an open file: fails until its last handle is closed", async () => {
  const { simulation, node, disk, file } = await withOpenFile(true)
  await simulation.run(async () => {
    const second = disk.openSync('/a')
    await file.close()
    await expect(disk.rename('/b', '/a')).rejects.toMatchObject(REFUSED)
    await second.close()
    await disk.rename('/b', '/a')
  })
  expect(node.disk.peek('/a').toString()).toBe('/b')
  expect(node.disk.firstRefusal).toBe('Windows refuses to rename: /a is open')
})

test("Windows' rules: an open file is deleted: its name is taken until it is closed", async () => {
  const { simulation, disk, file } = await withOpenFile(true)
  await simulation.run(async () => {
    await disk.unlink('/a')
    expect(await file.read(Buffer.alloc(2), 0)).toBe(2)
    expect(await disk.list('/')).toEqual(['a', 'b'])
    for (const call of [
      () => disk.open('/a', 'create'),
      () => disk.readFile('/a'),
      () => disk.unlink('/a'),
      () => disk.link('/b', '/a'),
      () => disk.rename('/b', '/a'),
    ]) {
      await expect(call()).rejects.toMatchObject(REFUSED)
    }
    await file.close()
    expect(await disk.list('/')).toEqual(['b'])
    await disk.open('/a', 'create')
  })
})

test("Windows' rules: the process is killed: its files are closed", async () => {
  const { simulation, node } = await withOpenFile(true)
  await simulation.run(node.restart().disk.rename('/b', '/a'))
  expect(node.disk.paths()).toEqual(['/a'])
})

test("Windows' rules: switched off: an open file can be replaced", async () => {
  const { simulation, node, disk } = await withOpenFile(false)
  await simulation.run(disk.rename('/b', '/a'))
  expect([node.disk.paths(), node.disk.firstRefusal]).toEqual([['/a'], undefined])
})
