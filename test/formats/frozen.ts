import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import type { SimProcess } from '@cassiopeia/env'

/** Files or objects by their names, in Base64. */
export type FrozenFiles = Readonly<Record<string, string>>

/**
 * Reads a fixture of compressed JSON. `make` writes it only if it is missing and MAKE_FIXTURES is
 * set. Never write the fixture of a released version anew: a new format gets a new file.
 */
export async function frozen<Fixture>(
  name: string,
  make: () => Promise<Fixture>,
): Promise<Fixture> {
  const path = join(__dirname, `${name}.json.br`)
  if (process.env.MAKE_FIXTURES && !existsSync(path)) {
    writeFileSync(path, brotliCompressSync(JSON.stringify(await make())))
  }
  return JSON.parse(String(brotliDecompressSync(readFileSync(path))))
}

export function freeze(files: Iterable<readonly [string, Uint8Array]>): FrozenFiles {
  const texts = [...files].map(([name, bytes]) => [name, Buffer.from(bytes).toString('base64')])
  return Object.fromEntries(texts)
}

export function thaw(files: FrozenFiles): [string, Buffer][] {
  return Object.entries(files).map(([name, text]) => [name, Buffer.from(text, 'base64')])
}

/** Returns the files of a simulated machine, without locks and reserved space. */
export function filesOf({ disk }: SimProcess): FrozenFiles {
  const paths = disk.paths().filter((path) => !/\/(lock|spare)$/i.test(path))
  return freeze(paths.map((path) => [path, disk.peek(path)]))
}

export function putFiles({ disk }: SimProcess, files: FrozenFiles): void {
  for (const [path, bytes] of thaw(files)) disk.put(path, bytes)
}
