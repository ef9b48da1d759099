import { needOfRoute, VERSION } from '@cassiopeia/kv'
import { ERROR_CODES } from '@cassiopeia/protocol'
import type { Parameter } from './exchange/parameters'
import { PROBLEM_TYPE } from './exchange/problem'
import { type HeaderDoc, nameOf, type Route, type Schema } from './exchange/route'

/**
 * Generates the description of the API from the routes. Pure.
 * @see https://spec.openapis.org/oas/v3.1.0
 */
export function describeApi(routes: readonly Route[]): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const route of routes) {
    if (route.isHidden) continue
    const path = route.path.replace('...}', '}')
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: describeRoute(route) }
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Cassiopeia',
      version: VERSION,
      description:
        'Any node can serve any request. Parameters may also be sent as headers: ttl as Cassio-Ttl.',
    },
    paths,
    components: {
      schemas: { Problem: PROBLEM },
      securitySchemes: {
        token: { type: 'http', scheme: 'bearer' },
        password: { type: 'http', scheme: 'basic' },
      },
    },
  }
}

function describeRoute(route: Route): object {
  const need = needOfRoute(nameOf(route))
  const { path, summary, parameters, headers, body, needsBody, answers } = route
  const pathParameters = [...path.matchAll(/\{([a-z]+)(\.\.\.)?\}/g)].map(([, name, isRest]) => ({
    name,
    in: 'path',
    required: true,
    ...(isRest && { description: 'Any bytes, percent-encoded. A slash need not be encoded.' }),
    schema: { type: 'string', minLength: 1 },
  }))
  const options = Object.entries(parameters).map(([name, parameter]) => ({
    name,
    in: 'query',
    description: parameter.doc,
    schema: schemaOf(parameter),
  }))
  const headerParameters = Object.entries(headers ?? {}).map(([name, header]) => {
    const { doc, type, isRequired }: HeaderDoc =
      typeof header === 'string' ? { doc: header } : header
    const required = isRequired && { required: true }
    return {
      name,
      in: 'header',
      description: doc,
      ...required,
      schema: type === 'integer' ? { type, minimum: 0 } : { type: 'string' },
    }
  })
  const described = Object.entries(answers).map(([status, { doc, content, headers }]) => [
    status,
    {
      description: doc,
      content: contentOf(Number(status) >= 400 ? PROBLEM_CONTENT : content),
      ...(headers && {
        headers: Object.fromEntries(
          Object.entries(headers).map(([name, text]) => [
            name,
            { description: text, schema: { type: 'string' } },
          ]),
        ),
      }),
    },
  ])
  return {
    summary,
    parameters: [...pathParameters, ...options, ...headerParameters],
    ...(body && { requestBody: { content: contentOf(body), required: needsBody ?? false } }),
    responses: {
      ...Object.fromEntries(described),
      default: { description: 'The error.', content: contentOf(PROBLEM_CONTENT) },
    },
    'x-permission': need,
    ...(need !== 'anyone' && { security: [{ token: [] }, { password: [] }, {}] }),
  }
}

function contentOf(content: Readonly<Record<string, Schema>> = {}): object {
  return Object.fromEntries(Object.entries(content).map(([type, schema]) => [type, { schema }]))
}

function schemaOf(parameter: Parameter): Schema {
  switch (parameter.type) {
    case 'integer':
      return { type: 'integer', minimum: parameter.min, maximum: parameter.max }
    case 'flag':
      return { type: 'boolean' }
    case 'choice':
      return { enum: parameter.choices }
    case 'duration': {
      const pattern = parameter.mayBeNever ? `${DURATION}|^never$` : DURATION
      return { type: 'string', pattern, examples: ['500ms', '1h30m'] }
    }
    default:
      return { type: 'string' }
  }
}

/** The durations that `parseDuration` accepts. At least one digit must not be 0. */
const DURATION = '^(?=.*[1-9])([0-9]+(\\.[0-9]+)?(ms|s|m|h|d|w))+$'

const PROBLEM_CONTENT = Object.freeze({
  [PROBLEM_TYPE]: { $ref: '#/components/schemas/Problem' },
})

const PROBLEM = Object.freeze({
  type: 'object',
  required: ['type', 'title', 'status', 'detail'],
  properties: {
    type: { type: 'string' },
    title: { type: 'string' },
    status: { type: 'integer' },
    detail: { type: 'string' },
    code: { enum: Object.keys(ERROR_CODES), description: 'See docs/reference/errors.md.' },
    advice: { type: 'string' },
    constraint: { type: 'object', description: 'The constraint that SQL has violated.' },
  },
})
