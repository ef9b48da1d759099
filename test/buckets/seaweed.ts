/** A real S3 server on loopback: SeaweedFS, whose program is `weed`. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { sign } from 'aws4'
import { type Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'

const KEYS = { accessKeyId: 'tester', secretAccessKey: 'the secret of the tests' }
const isInstalled = spawnSync('weed', ['version']).status === 0
if (!isInstalled) process.stderr.write('left out, since weed (SeaweedFS) is not installed\n')

export const testWithSeaweed: jest.It = isInstalled ? test : test.skip

export interface Seaweed {
  /** The environment variables that lead to it. It has one bucket, `acme`. */
  readonly variables: Readonly<Record<string, string>>
  /** Stops the process, which then accepts connections and does not answer. */
  pause(): Promise<void>
}

export async function startSeaweed(cleanup: Cleanup): Promise<Seaweed> {
  const directory = await cleanup.directory()
  const base = await freePorts(8)
  const credentials = [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }]
  const identities = [{ name: 'tester', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }]
  writeFileSync(join(directory, 's3.json'), JSON.stringify({ identities }))
  const ports = ['s3', 'master', 'volume', 'filer'].flatMap((part, i) => [
    `-${part}.port=${base + 2 * i}`,
    `-${part}.port.grpc=${base + 2 * i + 1}`,
  ])
  const args = `server -s3 -s3.config=s3.json -s3.port.iceberg=0 -dir=. -ip=${LOCAL_HOST}
    -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=100
    -filer.localSocket=filer.sock -s3.localSocket=s3.sock`.split(/\s+/)
  const child = spawn('weed', [...args, ...ports], { cwd: directory, stdio: 'ignore' })
  const ended = once(child, 'exit')
  cleanup.add(() => child.kill('SIGKILL') && ended)

  const host = `${LOCAL_HOST}:${base}`
  const put = async (path: string) => {
    const request = { service: 's3', region: 'us-east-1', method: 'PUT', host, path }
    const headers = sign(request, KEYS).headers as Record<string, string>
    const response = await fetch(`http://${host}${path}`, { method: 'PUT', headers })
    if (!response.ok && response.status !== 409) throw new Error(await response.text())
    return true
  }
  await until('SeaweedFS has made the bucket', () => put('/acme'), 60_000)
  return {
    variables: {
      AWS_ENDPOINT_URL: `http://${host}`,
      AWS_ACCESS_KEY_ID: KEYS.accessKeyId,
      AWS_SECRET_ACCESS_KEY: KEYS.secretAccessKey,
      AWS_EC2_METADATA_DISABLED: 'true',
    },
    async pause() {
      child.kill('SIGSTOP')
      await until('SeaweedFS has stopped', () => hasStopped(child.pid!))
    },
  }
}

/** One thread receives a signal. The others go on answering until it has been scheduled. */
function hasStopped(pid: number): boolean {
  if (process.platform !== 'linux') return true
  const statusOf = (thread: string) => readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8')
  return readdirSync(`/proc/${pid}/task`).every((thread) => /^State:\s+T/m.test(statusOf(thread)))
}
