import { type S3Faults, SimS3 } from '@cassiopeia/bucket'
import type { CassioClient } from '@cassiopeia/client'
import type { KeyedRandom } from '@cassiopeia/env'
import { COPIES_PREFIX, decodeCopy } from '@cassiopeia/files'
import type { SimulatedCluster } from '@cassiopeia/server'

const BYTES_MIN = 5_000
/** Small files move too, and soon. */
export const BUCKET_TUNING = { 'files.bucket-bytes': BYTES_MIN, 'files.pass-pause-ms': 1 }
const FIRST = 's3://acme/first'
const SETTLE_SECONDS_MAX = 300
const FAULTS: readonly S3Faults[] = [
  {},
  {},
  { isDown: true },
  { delayMsMax: 1_500 },
  { errors: 0.3, lostAnswers: 0.2 },
  { wrongWrites: 0.5, wrongReads: 0.2 },
]

/** The bucket in the workload of files: its faults, a change of the setting, and what is left. */
export class BucketRun {
  /** The options with which nodes restart. */
  options = { files: 'local', filesKeep: '1s' }
  fetched = 0
  private readonly s3: SimS3

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly random: KeyedRandom,
  ) {
    this.s3 = new SimS3(cluster.simulation)
    Object.assign(cluster.simulation.variables, this.s3.variables)
    this.s3.onRequest = ({ method, key }) => {
      if (method === 'GET' && !key.includes('/probe-')) this.fetched += 1
    }
  }

  /** Restarts the nodes one by one: first with a bucket, then with another one or none. */
  async moveOn(): Promise<void> {
    const { cluster, random } = this
    const later = random.chance(0.5) ? 'local' : 's3://acme/second'
    this.options = { ...this.options, files: this.options.files === FIRST ? later : FIRST }
    for (const index of cluster.contactPoints.keys()) {
      await cluster.run(cluster.restart(index, this.options))
    }
    await cluster.advance(3_000)
  }

  drawFaults(): void {
    this.s3.faults = FAULTS[this.random.below(FAULTS.length)]!
  }

  heal(): void {
    this.s3.faults = {}
  }

  /** Waits until each large file is where the setting wants it, and no other object is left. */
  async checkSettled(client: CassioClient): Promise<void> {
    for (let seconds = 0; ; seconds += 5) {
      const fault = await this.cluster.run(this.faultOf(client))
      if (fault === undefined) return
      if (seconds > SETTLE_SECONDS_MAX) throw new Error(`files do not settle: ${fault}`)
      await this.cluster.advance(5_000)
    }
  }

  private async faultOf(client: CassioClient): Promise<string | undefined> {
    const address = this.options.files
    let unmoved = 0
    for await (const { size } of client.files.list()) {
      if (size >= BYTES_MIN && address !== 'local') unmoved += 1
    }
    const folders: string[] = []
    const scan = client.scan<Buffer>({ prefix: COPIES_PREFIX, keyEncoding: 'buffer' })
    for await (const { value } of scan) {
      const { phase, address: at, upload, id } = decodeCopy(value)
      if (phase !== 'stored' || at !== address) return `a copy in ${at} is ${phase}`
      folders.push(`/${upload.toString('hex')}-${id.toString('hex')}/`)
      unmoved -= 1
    }
    if (unmoved !== 0) return `${unmoved} large files have no copy`
    // A node that is killed in its probe leaves that object, until it probes there again.
    const isNeeded = (key: string) => [...folders, '/probe-'].some((part) => key.includes(part))
    const stray = [...this.s3.objects.keys()].find((key) => !isNeeded(key))
    return stray && `${stray} belongs to no file`
  }
}
