export interface AwsCredentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

/**
 * Finds AWS credentials in profiles, web identities, and the roles of containers and machines. It
 * caches the credentials, and renews them before they expire or if `forceRefresh` is set. Each
 * renewal reads the profile files again.
 */
export type AwsCredentialChain = (options: { forceRefresh: boolean }) => Promise<AwsCredentials>
