import type { Address, Listener } from './network'

/** Runs the health checks of services. Only a host that runs services needs this port. */
export interface Probes {
  /**
   * Sends one request on a new connection, and follows no redirect.
   * @returns the status as `code`, and the beginning of the body.
   */
  request(request: ProbeRequest, signal: AbortSignal): Promise<ProbeResult>
  /**
   * Calls `grpc.health.v1.Health/Check` on a new connection.
   * @returns the serving status as `code`, which is 1 for SERVING.
   */
  grpcHealth?(probe: GrpcProbe, signal: AbortSignal): Promise<ProbeResult>
  /**
   * Runs a command line with the system's shell. `signal` kills it and all that it has started.
   * @returns the exit code as a shell reports it, and the start and end of what it has printed.
   */
  run(commandLine: string, signal: AbortSignal, options?: RunOptions): Promise<ProbeResult>
}

export interface RunOptions {
  /** Variables besides those of this process. */
  readonly environment?: Readonly<Record<string, string>>
  /**
   * If true, `run` does not wait for processes that the command leaves running, such as a server.
   * Their later output is discarded, even after this process has ended.
   */
  readonly leavesChildren?: boolean
}

export interface ProbeRequest {
  readonly url: string
  readonly method?: string | undefined
  readonly headers?: Readonly<Record<string, string[]>> | undefined
  readonly body?: string | undefined
  /** Accepts any certificate. */
  readonly skipsVerification?: boolean | undefined
  /** The name that the certificate must have. Default: the host of the URL. */
  readonly serverName?: string | undefined
}

export interface GrpcProbe extends Pick<ProbeRequest, 'url' | 'skipsVerification' | 'serverName'> {
  /** Empty for the server as a whole. */
  readonly service: string
}

export interface ProbeResult {
  readonly code: number
  readonly output: string
  /** The header `Location` of an answer. */
  readonly location?: string | undefined
}

/** UDP, for servers that send at most one datagram in reply to each. */
export interface Datagrams {
  /**
   * Listens on `address`, and throws like `Network.listen`.
   * @param answer Returns the reply to a datagram, if any. Its promise must not reject.
   */
  serve(
    address: Address,
    answer: (datagram: Buffer) => Buffer | Promise<Buffer> | undefined,
  ): Promise<Listener>
}

/** The system's resolver. */
export interface HostNames {
  /**
   * @returns the IP addresses of a host name; none if the name is unknown.
   * @throws the system's error if the resolver cannot tell.
   */
  lookUp(name: string): Promise<string[]>
}
