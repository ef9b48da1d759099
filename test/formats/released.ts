import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import type * as sdk from '@cassiopeia/client'

/** The commit of the previous release. No earlier program runs beside this one. */
export const RELEASE = 'a77e67a4'

/** A released version as users have it. */
export interface Released {
  /** What `node` runs as `cassio`. */
  readonly program: string
  /** Its SDK, loaded into this process: a `CassioError` of it is none of ours. */
  readonly sdk: Pick<typeof sdk, 'CassioClient' | 'CassioError'>
}

/** Unpacks the previous release into a directory. */
export async function unpackReleased(directory: string): Promise<Released> {
  const packed = await readFile(join(__dirname, 'released', RELEASE, 'cassio.json.br'))
  return unpackProgram(packed, directory)
}

/** Unpacks a file that `make-released.js` has written. */
export async function unpackProgram(packed: Buffer, directory: string): Promise<Released> {
  const files = JSON.parse(brotliDecompressSync(packed).toString()) as Record<string, string>
  for (const [name, text] of Object.entries(files)) {
    const path = join(directory, name)
    await mkdir(dirname(path), { recursive: true })
    await writeFile(path, text)
  }
  return {
    program: join(directory, 'bin', 'cassio.js'),
    sdk: require(join(directory, 'bundle', 'cassio.js')) as Released['sdk'],
  }
}
