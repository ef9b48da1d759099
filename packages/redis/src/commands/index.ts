import { Command } from '../command'
import { aclCommand } from './acl/acl'
import { BLOCKING_COMMANDS } from './blocking/blocking'
import { MULTI_POP_COMMANDS } from './blocking/multi-pops'
import { CLIENT_COMMANDS } from './connection/client'
import { CONNECTION_COMMANDS } from './connection/connection'
import { HASH_COMMANDS } from './hashes'
import { EXPIRY_COMMANDS } from './keys/expiry'
import { KEY_COMMANDS } from './keys/keys'
import { MEMORY_COMMANDS } from './keys/memory'
import { OBJECT_COMMANDS } from './keys/object'
import { RENAME_COMMANDS } from './keys/renames'
import { SCAN_COMMANDS } from './keys/scan'
import { SORT_COMMANDS } from './keys/sort'
import { LIST_MOVE_COMMANDS } from './lists/list-moves'
import { LIST_COMMANDS } from './lists/lists'
import { PUBLISHING_COMMANDS } from './publishing'
import { FUNCTION_COMMANDS } from './scripting/functions'
import { scriptCommands } from './scripting/scripts'
import { CASSIOPEIA_COMMANDS } from './server/cassiopeia'
import { commandCommand } from './server/command'
import { FLUSH_COMMANDS } from './server/flush'
import { INFO_COMMANDS } from './server/info'
import { SENTINEL_COMMANDS } from './server/sentinel'
import { SERVER_COMMANDS } from './server/server'
import { SLOW_LOG_COMMANDS } from './server/slow-log'
import { SET_COMMANDS } from './sets/sets'
import { SORTED_SET_ALGEBRA_COMMANDS } from './sorted-sets/sorted-set-algebra'
import { SORTED_SET_COMMANDS } from './sorted-sets/sorted-sets'
import { STREAM_GROUP_COMMANDS } from './streams/stream-groups'
import { STREAM_INFO_COMMANDS } from './streams/stream-info'
import { STREAM_READ_COMMANDS } from './streams/stream-reads'
import { STREAM_COMMANDS } from './streams/streams'
import { ATOMIC_COMMANDS } from './strings/atomic'
import { BITMAP_COMMANDS } from './strings/bitmaps'
import { STRING_COMMANDS } from './strings/strings'
import { TRANSACTION_COMMANDS } from './transactions'

const SPECS = [
  ...CONNECTION_COMMANDS,
  ...CLIENT_COMMANDS,
  ...SERVER_COMMANDS,
  aclCommand((name) => COMMANDS.get(name)?.spec),
  ...INFO_COMMANDS,
  ...SENTINEL_COMMANDS,
  ...MEMORY_COMMANDS,
  ...SLOW_LOG_COMMANDS,
  ...STRING_COMMANDS,
  ...ATOMIC_COMMANDS,
  ...BITMAP_COMMANDS,
  ...HASH_COMMANDS,
  ...LIST_COMMANDS,
  ...LIST_MOVE_COMMANDS,
  ...MULTI_POP_COMMANDS,
  ...BLOCKING_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...SORTED_SET_ALGEBRA_COMMANDS,
  ...STREAM_COMMANDS,
  ...STREAM_READ_COMMANDS,
  ...STREAM_GROUP_COMMANDS,
  ...STREAM_INFO_COMMANDS,
  ...KEY_COMMANDS,
  ...RENAME_COMMANDS,
  ...SORT_COMMANDS,
  ...OBJECT_COMMANDS,
  ...EXPIRY_COMMANDS,
  ...SCAN_COMMANDS,
  ...FLUSH_COMMANDS,
  ...TRANSACTION_COMMANDS,
  ...PUBLISHING_COMMANDS,
  ...scriptCommands((name) => COMMANDS.get(name)?.spec),
  ...FUNCTION_COMMANDS,
  ...CASSIOPEIA_COMMANDS,
]

/**
 * All commands, by name. The subfolders follow the command groups of Redis' manual, and `common/`
 * has what several groups share.
 */
export const COMMANDS: ReadonlyMap<string, Command> = new Map(
  [...SPECS, commandCommand(SPECS)].map((spec) => [spec.name, new Command(spec)]),
)
