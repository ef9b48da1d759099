import { existsSync } from 'node:fs'

/** The settings of the node that a system package runs on this machine. */
export const SERVICE_SETTINGS = '/etc/cassiopeia/cassiopeia.yaml'

/** Returns `SERVICE_SETTINGS` if that file exists. */
export function findServiceSettings(): string | undefined {
  return existsSync(SERVICE_SETTINGS) ? SERVICE_SETTINGS : undefined
}
