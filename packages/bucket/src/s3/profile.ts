import { messageOf, systemCode, type UserFiles } from '@cassiopeia/env'
import { CassioError, decodeText } from '@cassiopeia/protocol'
import { type IniLine, parseIni } from './ini'
import {
  type Given,
  isRegion,
  parseAddressing,
  parseEndpoint,
  refuse,
  type ServerSettings,
  type Variables,
  variable,
} from './settings'

type Line = IniLine & Given

/**
 * Completes `settings` from the user's AWS profile. Environment variables take precedence, as in
 * AWS's own tools. The profile's access keys are left to AWS's credential provider chain.
 *
 * @throws CassioError CASSIO_CONFIG if a setting that would be used is malformed, or if the profile
 * cannot be read. An unread profile may name another server, and requests would then go to Amazon.
 */
export async function withProfile(
  settings: ServerSettings,
  variables: Variables,
  files: UserFiles,
): Promise<ServerSettings> {
  const chosen = variable(variables, 'AWS_PROFILE')?.text
  const ignoring = variable(variables, 'AWS_IGNORE_CONFIGURED_ENDPOINT_URLS')
  const needsEndpoint = settings.endpoint === undefined && !isTrue(ignoring)
  const read = async (name: string, usual: string): Promise<Line[]> => {
    const given = variable(variables, name)?.text
    let path: string
    let bytes: Buffer
    try {
      path = expand(given ?? usual, variables, files)
      bytes = await files.read(path)
    } catch (error) {
      // An unreadable file rarely matters: a daemon often has no profile and no readable home.
      const matters = needsEndpoint && (given ?? chosen) !== undefined
      if (!matters || ['ENOENT', 'ENOTDIR'].includes(systemCode(error) ?? '')) return []
      const advice = 'Let this user read it, or set AWS_ENDPOINT_URL.'
      return refuse(`cannot read ${given ?? usual}: ${messageOf(error)}`, advice)
    }
    const lines = parseIni(textOf(bytes, path))
    return lines.map((line) => ({ ...line, source: `line ${line.number} of ${path}` }))
  }
  const config = await read('AWS_CONFIG_FILE', '~/.aws/config')
  const credentials = await read('AWS_SHARED_CREDENTIALS_FILE', '~/.aws/credentials')
  const name = chosen ?? 'default'
  // Later lines win. Users often write `[name]` for `[profile name]` in `config`, so accept both.
  const profile = [
    ...inSection(config, name),
    ...inSection(config, `profile ${name}`),
    ...inSection(credentials, name),
  ]
  // A malformed section title may be meant for this profile, and would hide its `endpoint_url`.
  const broken = config.find(
    ({ name: key, text }) => key === '' && text.includes('[') && text.includes(name),
  )
  if (needsEndpoint && broken !== undefined && inSection(config, `profile ${name}`).length === 0) {
    refuse(`${broken.source} cannot be read`, `Write it as [profile ${name}].`)
  }
  const region = find(profile, 'region')?.text
  const caFile = find(profile, 'ca_bundle')
  return {
    endpoint: needsEndpoint ? endpointOf(profile, config) : settings.endpoint,
    // The region is only a first guess, which the server corrects, so a malformed one is ignored.
    region: settings.region ?? (region !== undefined && isRegion(region) ? region : undefined),
    addressing: settings.addressing ?? parseAddressing(find(profile, 's3.addressing_style')),
    caFile:
      settings.caFile ?? (caFile && { ...caFile, text: expand(caFile.text, variables, files) }),
  }
}

function textOf(bytes: Buffer, path: string): string {
  try {
    return decodeText(bytes, { what: path })
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    return refuse(error.message, error.advice!)
  }
}

function endpointOf(profile: readonly Line[], config: readonly Line[]): URL | undefined {
  if (isTrue(find(profile, 'ignore_configured_endpoint_urls'))) return undefined
  const services = find(profile, 'services')
  const listed = services === undefined ? [] : inSection(config, `services ${services.text}`)
  if (services !== undefined && listed.length === 0) {
    const advice = `Add the section [services ${services.text}], or remove that line.`
    refuse(`${services.source} names services that are not defined`, advice)
  }
  const lines = [...profile, ...listed]
  const given = find(lines, 's3.endpoint_url') ?? find(lines, 'endpoint_url')
  const unread = lines.find(({ name, text }) => name === '' && /endpoint|:\/\//i.test(text))
  if (given === undefined && unread !== undefined) {
    refuse(`${unread.source} cannot be read`, 'Write it as endpoint_url = https://HOST:PORT.')
  }
  return parseEndpoint(given)
}

function inSection(lines: readonly Line[], title: string): Line[] {
  return lines.filter(({ section }) => section === title)
}

function find(lines: readonly Line[], name: string): Line | undefined {
  return lines.findLast((line) => line.name === name)
}

function isTrue(given: Given | undefined): boolean {
  return given?.text.toLowerCase() === 'true'
}

function expand(path: string, variables: Variables, files: UserFiles): string {
  return path.replace(/^~(?=\/)/, () => variables.HOME || files.home())
}
