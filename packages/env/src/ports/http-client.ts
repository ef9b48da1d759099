/** Sends HTTP requests whose bodies fit into memory. It neither follows redirects nor retries. */
export interface HttpClient {
  /**
   * Resolves with the complete response, whatever its status. Rejects with an error that has a
   * `code`: 'ETIMEDOUT', 'EMSGSIZE' if the body exceeds `bytesMax`, 'EPROXYREFUSED' or
   * 'EPROXYFAILED' if a proxy opens no tunnel, or the code of a socket or TLS error. An aborted
   * request rejects with the signal's reason.
   */
  request(request: HttpClientRequest): Promise<HttpClientResponse>
}

export interface HttpClientRequest {
  readonly method: string
  /** An http: or https: address. Path and query are sent as they are, without normalization. */
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer | undefined
  /** How long the exchange may take, from connecting to the last byte. It may be infinite. */
  readonly timeoutMs: number
  /**
   * How long the exchange may go without a byte sent or received. Bytes count as sent once the
   * local kernel accepts them, and it may buffer several MiB. Default: no limit.
   */
  readonly stallMs?: number | undefined
  /** Sends `Expect: 100-continue`, so that the server can refuse before the body is on its way. */
  readonly expectsContinue?: boolean | undefined
  /** The address of an HTTP proxy, as `proxyFor` returns it. */
  readonly proxy?: string | undefined
  /** The size limit for the body of the response. */
  readonly bytesMax: number
  /** The CAs to trust instead of the default ones, in PEM. */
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
