import { CassioError, type Hello, PREVIOUS_RELEASE } from '@cassiopeia/protocol'

/**
 * Refuses an SDK or command from before the previous release: its HELLO lists abilities, but not
 * the latest one. A joining node lists none, and neither does the first SDK. The call 'map' tells
 * those two apart.
 * @throws CassioError, see `oldClientError`.
 */
export function checkClientVersion({ dataTypes, knowsLag }: Hello): void {
  if (dataTypes === true && knowsLag !== true) throw oldClientError()
}

/** Every SDK knows this code. Some drop the advice, so the message says what to do. */
export function oldClientError(): CassioError {
  return new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `this client is too old for the cluster: upgrade the SDK or cassio to ${PREVIOUS_RELEASE} or later`,
    { advice: 'Install the version that the nodes run.' },
  )
}
