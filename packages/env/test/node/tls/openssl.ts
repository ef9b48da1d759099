import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const DAY_MS = 24 * 3_600_000
export const CA = ['basicConstraints=critical,CA:true', 'keyUsage=keyCertSign']
export const NODE = ['subjectAltName=IP:127.0.0.1,DNS:db.example']
export const CLIENT = ['extendedKeyUsage=clientAuth']

export const describeWithOpenssl =
  spawnSync('openssl', ['version']).status === 0 ? describe : describe.skip

const CONFIG = `[ca]
default_ca = own
[own]
database = index
unique_subject = no
rand_serial = yes
new_certs_dir = .
default_md = sha256
policy = any
[any]
commonName = supplied
`

export interface Issued {
  /** The files are NAME.crt and NAME.key. */
  readonly name: string
  readonly cert: string
  readonly key: string
}

interface Terms {
  /** When it expires, in days from now. It has been valid for 100 days. Default: 100. */
  readonly days?: number
  /** The certificate whose key it gets. Default: a new key. */
  readonly keyOf?: Issued
}

/** Makes certificates with the command `openssl`, in a directory that `close` removes. */
export class Openssl {
  private readonly directory = mkdtempSync(join(tmpdir(), 'cassiopeia-openssl-'))
  private count = 0

  /** @param issuer Undefined for a self-signed certificate. */
  issue(
    commonName: string,
    issuer: Issued | undefined,
    extensions: readonly string[],
    { days = 100, keyOf }: Terms = {},
  ): Issued {
    const name = `n${++this.count}`
    for (const [file, text] of [
      ['config', CONFIG],
      ['index', ''],
      ['more', extensions.join('\n')],
    ]) {
      this.write(file!, text!)
    }
    if (keyOf !== undefined) this.write(`${name}.key`, keyOf.key)
    const newKey = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`
    this.run(`req -new ${keyOf ? `-key ${name}.key` : newKey} -subj /CN=${commonName} -out request`)
    const signer = issuer
      ? `-cert ${issuer.name}.crt -keyfile ${issuer.name}.key`
      : `-selfsign -keyfile ${name}.key`
    const dates = `-startdate ${dateIn(-100)} -enddate ${dateIn(days)}`
    this.run(
      `ca -batch -config config -in request ${signer} ${dates} -extfile more -out ${name}.crt`,
    )
    const [cert, key] = ['crt', 'key'].map((end) =>
      readFileSync(this.path(`${name}.${end}`), 'utf8'),
    )
    return { name, cert: cert!, key: key! }
  }

  /** @param line Arguments, separated by spaces. @returns the output. */
  run(line: string): Buffer {
    return execFileSync('openssl', line.split(' '), { cwd: this.directory, stdio: 'pipe' })
  }

  /** @returns the path. */
  write(name: string, contents: string | Buffer): string {
    writeFileSync(this.path(name), contents, { mode: 0o600 })
    return this.path(name)
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  close(): void {
    rmSync(this.directory, { recursive: true })
  }
}

/** A certificate with its key, followed by those of CAs. */
export function chain(own: Issued, ...cas: readonly Issued[]): { cert: string; key: string } {
  return { cert: [own, ...cas].map(({ cert }) => cert).join(''), key: own.key }
}

function dateIn(days: number): string {
  return new Date(Date.now() + days * DAY_MS).toISOString().replace(/[-:T]|\.\d+/g, '')
}
