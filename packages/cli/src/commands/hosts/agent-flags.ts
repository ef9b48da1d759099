/** The flags of `cassio agent`, which are also the names in its settings file. Pure. */

export interface AgentFlag {
  readonly name: string
  /**
   * The value's placeholder in help; a switch has none. In a settings file, a PATH is relative to
   * the file's directory.
   */
  readonly value?: string
  readonly summary: string
  /** Whether the flag may be repeated, and the setting may be a list. */
  readonly many?: boolean
}

export const AGENT_DEFAULT = '127.0.0.1:8500'
export const DNS_DEFAULT = '127.0.0.1:8600'

export const KEYSPACE_FLAG: AgentFlag = {
  name: 'keyspace',
  value: 'NAME',
  summary: 'the keyspace of the services, hosts and keys (default: default)',
}

/** The flags that `cassio agent` shares with `cassio service`. */
export const HOST_FLAGS: readonly AgentFlag[] = [
  KEYSPACE_FLAG,
  { name: 'host', value: 'NAME', summary: "name of this host (default: the system's)" },
  {
    name: 'address',
    value: 'ADDRESS',
    summary: 'where others reach it (default: its first IPv4 address that is not loopback)',
  },
  {
    name: 'ttl',
    value: 'DURATION',
    summary: 'the cluster removes it after it was silent for this long (default 15s)',
  },
  { name: 'log-level', value: 'LEVEL', summary: 'debug, info, warn, error or silent' },
  { name: 'log-format', value: 'FORMAT', summary: 'text, json or auto (default)' },
]

export const AGENT_FLAGS: readonly AgentFlag[] = [
  ...HOST_FLAGS,
  { name: 'label', value: 'NAME=VALUE', summary: 'a label of this host', many: true },
  { name: 'listen', value: 'HOST:PORT', summary: `for HTTP (default ${AGENT_DEFAULT})` },
  {
    name: 'http-token-file',
    value: 'PATH',
    summary: 'the token that HTTP clients must send; needed to listen beyond loopback',
  },
  {
    name: 'check-host',
    value: 'HOST',
    summary: 'a host or network that clients on other addresses may check, besides themselves',
    many: true,
  },
  { name: 'dns', value: 'HOST:PORT', summary: `for DNS, or off (default ${DNS_DEFAULT})` },
  { name: 'dns-domain', value: 'DOMAIN', summary: 'the end of all names (default consul)' },
  {
    name: 'datacenter',
    value: 'NAME',
    summary: "the name that Consul's clients see (default: that of --keyspace, else dc1)",
  },
  {
    name: 'cluster-datacenter',
    value: 'NAME',
    summary: 'the datacenter whose nodes it uses (default: that of the first contact that answers)',
  },
  {
    name: 'data',
    value: 'PATH',
    summary: 'directory for copies and registrations; without it none survives a restart',
  },
  { name: 'mirror', value: 'PREFIX', summary: 'keys that programs here may read', many: true },
  { name: 'writable', value: 'PREFIX', summary: 'keys that they may also write', many: true },
  { name: 'relay', value: 'HOST:PORT', summary: 'serve the copies to other agents there' },
  { name: 'relay-cert', value: 'PATH', summary: "the relay's certificate" },
  { name: 'relay-key', value: 'PATH', summary: 'its private key' },
  { name: 'from', value: 'HOST:PORT,...', summary: 'follow these relays', many: true },
  { name: 'relay-token-file', value: 'PATH', summary: 'what relays and their followers share' },
  {
    name: 'relay-ca',
    value: 'PATH',
    summary: "the CAs of the relays' certificates (default: those of --tls-ca, or of the secret)",
  },
]
