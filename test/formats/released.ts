import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import type * as sdk from '@cassiopeia/client'

/** The commits that were released, from 0.1.0 to 0.6.0, each with its highest feature level. */
export const RELEASE_LEVELS = Object.freeze({
  '5c8dd95': 0,
  '641741d': 0,
  f8d857f6: 0,
  '9d8b6093': 1,
  cd335eaf: 5,
  '0267ff93': 7,
  '64f81c06': 8,
})
export type Release = keyof typeof RELEASE_LEVELS
export const RELEASES: readonly Release[] = Object.keys(RELEASE_LEVELS) as Release[]

/** A released version as users have it. */
export interface Released {
  /** What `node` runs as `cassio`. */
  readonly program: string
  /** Its SDK, loaded into this process: a `CassioError` of it is none of ours. */
  readonly sdk: Pick<typeof sdk, 'CassioClient' | 'CassioError'>
}

/** Unpacks a release into a directory. */
export async function unpackReleased(
  directory: string,
  release: Release = '5c8dd95',
): Promise<Released> {
  const packed = await readFile(join(__dirname, 'released', release, 'cassio.json.br'))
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
