import type { Address } from './ports/network'

/** 'host:port', with brackets around an IPv6 host: '[::1]:9042'. For logs, errors and map keys. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/**
 * `onDrain` is called when at least this much was buffered and all of it has been passed to the
 * system.
 */
export const drainHighWaterBytes = 64 * 1024

/** A time in milliseconds since 1970 as '2025-01-31T12:00:00Z', for logs and errors. */
export function formatTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '')
}
