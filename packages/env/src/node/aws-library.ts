import { join } from 'node:path'
import type { AwsCredentialChain } from '../aws-credentials'
import { loadBuiltIn } from './built-in'

/** Defined by the bundler: the path of the library's own bundle, relative to this one. */
declare const AWS_CHAIN_FILE: string | undefined

interface AwsLibrary {
  defaultProvider(): AwsCredentialChain
}

/** The npm package of the server replaces this module: see `scripts/packages/modules.js`. */
export function loadAwsLibrary(): AwsLibrary {
  return typeof AWS_CHAIN_FILE === 'string'
    ? (loadBuiltIn(join(__dirname, AWS_CHAIN_FILE)) as unknown as AwsLibrary)
    : require('@aws-sdk/credential-provider-node')
}
