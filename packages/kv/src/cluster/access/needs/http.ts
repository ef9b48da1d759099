import type { Need } from './need'

/**
 * The permission that each HTTP route needs; HEAD needs the same as GET. Permissions for keys are
 * checked against the key at the end of the path or, if there is none, the keys in the request.
 */
export const ROUTE_NEEDS: Readonly<Record<string, Need>> = {
  'GET /live': 'anyone',
  'GET /health/live': 'anyone',
  'GET /ready': 'anyone',
  'GET /health/ready': 'anyone',
  'GET /': 'anyone',
  'GET /v1/openapi.json': 'anyone',
  'GET /v1/session': 'anyone',
  'POST /v1/session': 'anyone',
  'DELETE /v1/session': 'anyone',

  'GET /v1/keys/{key...}': 'read',
  // With If-Match or If-None-Match, these two also need 'read'.
  'PUT /v1/keys/{key...}': 'write',
  'DELETE /v1/keys/{key...}': 'write',
  'GET /v1/items/{key...}': 'read',
  // Commands that read, or that expect a reply, also need 'read'.
  'POST /v1/items/{key...}': 'write',
  'GET /v1/groups/{key...}': 'read',
  'POST /v1/counters/{key...}': 'update',
  'GET /v1/where/{key...}': 'read',
  'GET /v1/explain/{key...}': 'read',
  // These four are limited to the keys that the caller may read.
  'GET /v1/keys': 'read',
  'GET /v1/browse': 'read',
  'GET /v1/usage': 'read',
  // With the parameter `table`, this needs 'read-table' instead.
  'GET /v1/watch': 'read',
  // A lease is listed only if the caller may write its name and all of its keys.
  'GET /v1/leases': 'login',
  // Lines of a batch that set or delete keys need 'write' instead.
  'POST /v1/batch': 'read',

  // These need 'read' for each table that they read, and 'update' for each row that they change.
  'POST /v1/queries': 'read',
  'POST /v1/transactions': 'update',
  'POST /v1/subscriptions': 'read',
  'GET /v1/subscriptions/{id}': 'read',
  'POST /v1/updates/{table}': 'read',
  'GET /v1/schema': 'read',
  // Checked against the key sql/.schema.
  'PUT /v1/schema': 'update',

  // This lists only the tables for which the caller has 'read-table'.
  'GET /v1/tables': 'login',
  // This needs 'read-table' for the table.
  'GET /v1/tables/{table}/rows': 'login',
  // This needs the same grants as the statement of a driver.
  'POST /v1/cql': 'login',

  // The placement is computed from the cluster map, which every client gets anyway.
  'GET /v1/placement': 'login',
  'GET /v1/status': 'metrics',
  'GET /v1/members': 'metrics',
  'GET /v1/repair': 'metrics',
  'PATCH /v1/members': 'members',
  'POST /v1/repair': 'members',
  'DELETE /v1/repair': 'members',
  'GET /v1/traffic': 'metrics',
  // These two show only keys that the caller may read.
  'GET /v1/hot-keys': 'metrics',
  'GET /v1/slow-requests': 'metrics',
  'GET /metrics': 'metrics',

  'GET /v1/keyspaces': 'login',
  'POST /v1/keyspaces': 'members',
  'PATCH /v1/keyspaces/{name}': 'members',
  'DELETE /v1/keyspaces/{name}': 'members',
  'POST /v1/keyspaces/{name}/undrop': 'members',
  'POST /v1/keyspaces/{name}/purge': 'members',

  'GET /v1/users': 'users',
  'POST /v1/users': 'users',
  'PATCH /v1/users/{name}': 'users',
  'DELETE /v1/users/{name}': 'users',
  'GET /v1/refusals': 'users',
  'DELETE /v1/tokens/{id}': 'users',
  // These two need 'users' if the tokens are another user's.
  'POST /v1/tokens': 'login',
  'DELETE /v1/users/{name}/tokens': 'login',

  'GET /v1/files': 'read-files',
  'POST /v1/files': 'write-files',
  'GET /v1/files/{key}': 'read-files',
  'DELETE /v1/files/{key}': 'write-files',
  'OPTIONS /v1/uploads': 'anyone',
  'POST /v1/uploads': 'write-files',
  'OPTIONS /v1/uploads/{key}': 'anyone',
  'GET /v1/uploads/{key}': 'read-files',
  'PATCH /v1/uploads/{key}': 'write-files',
  'POST /v1/uploads/{key}': 'write-files',
  'DELETE /v1/uploads/{key}': 'write-files',

  // The routes for compatibility with the Cask file store.
  'POST /': 'write-files',
  'POST /local/': 'write-files',
  'GET /file/{key}': 'read-files',
  'GET /file/{key}/': 'read-files',
  'GET /local/{key}': 'read-files',
  'GET /local/{key}/': 'read-files',
  'GET /status/': 'metrics',
}

/** A route that is not in the table is for the root user alone. */
export function needOfRoute(name: string): Need {
  return ROUTE_NEEDS[name] ?? 'root'
}
