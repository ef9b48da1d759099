import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import type { FrozenFiles } from '../frozen'

export const SECRET = 'the secret of the frozen clusters'

/** The commit of each release. */
export const COMMITS: Readonly<Record<string, string>> = {
  '0.1.0': '5c8dd95',
  '0.1.1': '641741d',
  '0.2.0': 'f8d857f6',
  '0.3.0': '9d8b6093',
  '0.4.0': 'cd335eaf',
  '0.5.0': '0267ff93',
  '0.6.0': '64f81c06',
  '0.7.0': 'a77e67a4',
}

/** A cluster whose nodes were all killed at one moment. */
export interface FrozenCluster {
  readonly frozenAtMs: number
  readonly featureLevel: number
  readonly cores: number
  /** The first three have founded the cluster. Paths are relative to the data directory. */
  readonly nodes: readonly { readonly address: string; readonly files: FrozenFiles }[]
  /** What must be found, by the name of its part in `contents.ts`. */
  readonly records: Readonly<Record<string, unknown>>
  /** What the release's `cassio export` has written. */
  readonly exported?: string
  /** What its `cassio backup` has written. */
  readonly backup?: FrozenFiles
  /** Keys with a prefix that is now reserved, in hexadecimal, and their values. */
  readonly reserved?: Readonly<Record<string, string>>
}

/** @param name A version, or a version and a case, such as `0.6.0-lanes`. */
export function pathOf(name: string): string {
  return join(__dirname, `${name}.json.br`)
}

export function readCluster(name: string): FrozenCluster {
  return JSON.parse(String(brotliDecompressSync(readFileSync(pathOf(name)))))
}
