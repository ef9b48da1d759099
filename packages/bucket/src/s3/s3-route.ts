import { messageOf, proxyFor, type UserFiles } from '@cassiopeia/env'
import { bucketUrl, DEFAULT_REGION } from './bucket-url'
import { withProfile } from './profile'
import { refuse, type ServerSettings, type Variables } from './settings'

/** How requests reach a bucket: the user's settings, with corrections learned from the server. */
export class S3Route {
  /** The server's clock minus ours. */
  clockOffsetMs = 0
  /** False once a server or a proxy has refused the header `Expect`. */
  mayExpect = true
  private ca: string | undefined

  private constructor(
    private readonly bucket: string,
    private settings: ServerSettings,
    private readonly variables: Variables,
    private readonly files: UserFiles | undefined,
  ) {}

  /** Adds the user's AWS profile to `given`. @throws CassioError like `withProfile`. */
  static async find(
    bucket: string,
    given: ServerSettings,
    variables: Variables,
    files: UserFiles | undefined,
  ): Promise<S3Route> {
    const settings = files === undefined ? given : await withProfile(given, variables, files)
    return new S3Route(bucket, settings, variables, files)
  }

  get url(): URL {
    return bucketUrl(this.bucket, this.settings)
  }

  get region(): string {
    return this.settings.region ?? DEFAULT_REGION
  }

  setRegion(region: string): void {
    this.settings = { ...this.settings, region }
  }

  /** Moves the bucket's name into the host name. @returns false if that is not possible. */
  moveBucketToHost(): boolean {
    const { bucket, settings } = this
    const moved = { ...settings, addressing: 'virtual' } as const
    const inPath = bucketUrl(bucket, { ...settings, addressing: 'path' })
    if (settings.addressing === 'path' || bucketUrl(bucket, moved).href === inPath.href)
      return false
    this.settings = moved
    return true
  }

  /** @throws CassioError CASSIO_CONFIG */
  proxyFor(url: URL): string | undefined {
    try {
      return proxyFor(url, this.variables)
    } catch (error) {
      return refuse(
        messageOf(error),
        `Write it as http://HOST:PORT, or add ${url.hostname} to NO_PROXY.`,
      )
    }
  }

  /** The certificate authorities to trust, in PEM. @throws CassioError CASSIO_CONFIG */
  async authorities(): Promise<string | undefined> {
    const { caFile } = this.settings
    if (caFile === undefined || this.files === undefined) return undefined
    try {
      this.ca ??= (await this.files.read(caFile.text)).toString()
      return this.ca
    } catch (error) {
      const message = `cannot read the authorities in ${caFile.source}: ${messageOf(error)}`
      return refuse(message, 'Name a file that this user may read.')
    }
  }

  /** Makes the next request reread the CA file, which may have been renewed. */
  forgetAuthorities(): void {
    this.ca = undefined
  }
}
