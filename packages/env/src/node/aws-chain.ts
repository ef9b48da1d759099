import type { AwsCredentialChain } from '../ports/aws-credentials'
import type { HttpClient } from '../ports/http-client'
import { type AwsRequest, loadAwsLibrary } from './assets/aws-library'
import { namesProxy, proxyFor } from './network/proxy-variables'

const REQUEST_MS = 20_000
/** Limits a response from AWS. It holds one set of credentials, which takes a few KiB. */
const ANSWER_BYTES_MAX = 1024 * 1024

/** AWS's default credential chain. The library (400 KiB) is not loaded until the first call. */
export function nodeAwsChain(http: HttpClient): AwsCredentialChain {
  let chain: AwsCredentialChain | undefined
  const requestHandler = { handle: (request: AwsRequest) => send(http, request) }
  return async (options) => {
    chain ??= loadAwsLibrary().defaultProvider({
      // Otherwise the library reads its credential and config files only once per process.
      ignoreCache: true,
      // The library ignores proxies, so we send its requests for it (not those to metadata hosts).
      ...(namesProxy(process.env) && { parentClientConfig: { requestHandler } }),
    })
    return chain(options)
  }
}

async function send(http: HttpClient, request: AwsRequest): Promise<{ response: object }> {
  const { method, protocol, hostname, port, path, query = {}, headers, body } = request
  const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ''}${path}`)
  url.search = `${new URLSearchParams(query)}`
  const { status, ...rest } = await http.request({
    method,
    url: url.href,
    headers,
    body: body === undefined ? undefined : Buffer.from(body),
    timeoutMs: REQUEST_MS,
    bytesMax: ANSWER_BYTES_MAX,
    proxy: proxyFor(url, process.env),
  })
  return { response: { statusCode: status, ...rest } }
}
