export interface AwsCredentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

/**
 * AWS's chain of credentials: profiles, web identities, and the roles of containers and machines.
 * It caches them, and renews them before they expire or if `forceRefresh` is set. Each renewal
 * reads the files of profiles again.
 */
export type AwsCredentialChain = (options: { forceRefresh: boolean }) => Promise<AwsCredentials>
