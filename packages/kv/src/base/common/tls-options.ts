/** The settings of a node that concern TLS. `NodeOptions` describes them. */
export interface TlsSettings {
  readonly secret: string | undefined
  readonly tls: 'auto' | 'off' | 'optional' | 'required'
  readonly tlsCert: string | undefined
  readonly tlsKey: string | undefined
  readonly tlsCa: string | undefined
  readonly tlsPeers: 'secret' | 'certificate'
  readonly tlsNames: readonly string[] | undefined
}

/** The handshake's size is limited, and each extra secret (`secretsAlso`) adds a proof to it. */
const SECRETS_ALSO_MAX = 8

/** Whether the options ask for TLS explicitly. The node then cannot run without it. */
export function asksForTls({ tls, tlsCert, tlsCa }: TlsSettings): boolean {
  if (tls !== 'auto') return tls !== 'off'
  return tlsCert !== undefined || tlsCa !== undefined
}

/** Finds TLS options that contradict each other. */
export function tlsViolations(
  settings: TlsSettings &
    Pick<TlsSettings & { readonly secretsAlso: readonly string[] }, 'secretsAlso'>,
): string[] {
  const { secret, secretsAlso, tls, tlsCert, tlsKey, tlsCa, tlsPeers, tlsNames } = settings
  const rules: readonly (readonly [isBroken: boolean, violation: string])[] = [
    [(tlsCert === undefined) !== (tlsKey === undefined), 'tlsCert and tlsKey go together'],
    [
      asksForTls(settings) && secret === undefined && tlsCert === undefined,
      'TLS needs a secret, from which the node makes its certificate, or tlsCert and tlsKey',
    ],
    [
      tlsPeers === 'certificate' && (tlsCert === undefined || tlsCa === undefined),
      "tlsPeers 'certificate' needs tlsCert, tlsKey and tlsCa",
    ],
    [tlsPeers === 'certificate' && tls === 'off', "tlsPeers 'certificate' needs TLS, which is off"],
    [
      tlsNames !== undefined && tlsCert !== undefined,
      'tlsNames cannot add names to the certificate in tlsCert',
    ],
    [
      (secretsAlso?.length ?? 0) > SECRETS_ALSO_MAX,
      `secretsAlso has more than ${SECRETS_ALSO_MAX} secrets`,
    ],
  ]
  return rules.filter(([isBroken]) => isBroken).map(([, violation]) => violation)
}
