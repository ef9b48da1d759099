/** Sends HTTP requests whose bodies fit into memory. It follows no redirects, and repeats nothing. */
export interface HttpClient {
  /**
   * Resolves with the complete response, whatever its status. Rejects with an error that has a
   * `code`: 'ETIMEDOUT', 'EMSGSIZE' if the body exceeds `bytesMax`, or that of the socket or TLS.
   * An aborted request rejects with the signal's reason.
   */
  request(request: HttpClientRequest): Promise<HttpClientResponse>
}

export interface HttpClientRequest {
  readonly method: string
  /** An http: or https: address. Path and query are sent as they are, without normalization. */
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer | undefined
  /** How long the exchange may take, from connecting to the last byte. */
  readonly timeoutMs: number
  /** The largest body of a response. */
  readonly bytesMax: number
  /** The authorities to trust instead of the system's, in PEM. */
  readonly ca?: string | undefined
  /** The certificate that the client shows, and its private key, in PEM. */
  readonly cert?: string | undefined
  readonly key?: string | undefined
  readonly signal?: AbortSignal | undefined
}

export interface HttpClientResponse {
  readonly status: number
  /** Names are in lower case. */
  readonly headers: Readonly<Record<string, string | undefined>>
  readonly body: Buffer
}
