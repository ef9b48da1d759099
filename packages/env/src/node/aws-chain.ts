import type { AwsCredentialChain } from '../aws-credentials'
import { loadAwsLibrary } from './aws-library'

/** The library has some 400 KiB, so it is loaded by the first call. */
export function nodeAwsChain(): AwsCredentialChain {
  let chain: AwsCredentialChain | undefined
  return async (options) => {
    chain ??= loadAwsLibrary().defaultProvider()
    return chain(options)
  }
}
