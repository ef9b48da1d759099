import { join } from 'node:path'
import type { AwsCredentialChain } from '../../ports/aws-credentials'
import { loadBuiltIn } from './built-in'

/** Defined by the bundler: the path of the AWS library's bundle, relative to this bundle. */
declare const AWS_CHAIN_FILE: string | undefined

/** A request that the AWS library makes to a service such as STS. */
export interface AwsRequest {
  readonly method: string
  readonly protocol: string
  readonly hostname: string
  readonly port?: number
  readonly path: string
  readonly query?: Readonly<Record<string, string>>
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string | Uint8Array
}

interface AwsLibrary {
  defaultProvider(options: {
    readonly ignoreCache: boolean
    readonly parentClientConfig?: {
      readonly requestHandler: { handle(request: AwsRequest): Promise<{ response: object }> }
    }
  }): AwsCredentialChain
}

/** In the npm package of the server, `scripts/packages/modules.js` replaces this module. */
export function loadAwsLibrary(): AwsLibrary {
  return typeof AWS_CHAIN_FILE === 'string'
    ? (loadBuiltIn(join(__dirname, AWS_CHAIN_FILE)) as unknown as AwsLibrary)
    : require('@aws-sdk/credential-provider-node')
}
