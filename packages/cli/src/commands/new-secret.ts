import { randomBytes } from 'node:crypto'
import { ExitCode } from '../process/exit-codes'
import { type Io, write } from '../process/io'

const SECRET_BYTES = 32

/** Returns a random secret in hex, which needs no quotes in a URL, a header, YAML or a shell. */
export function newSecret(): string {
  return randomBytes(SECRET_BYTES).toString('hex')
}

export async function runSecret(flags: { readonly json?: boolean }, io: Io): Promise<number> {
  const secret = newSecret()
  await write(io, `${flags.json ? JSON.stringify({ secret }) : secret}\n`)
  return ExitCode.ok
}
