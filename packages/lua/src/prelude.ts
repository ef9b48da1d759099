/**
 * Lua code that builds the sandbox: Lua without files, processes and modules, plus the libraries
 * that Redis adds. It runs once in each Lua state, before any script. `host` contains the functions
 * that the server implements.
 *
 * Scripts see libraries only through read-only proxy tables, and no function here reads globals. So
 * no script can alter what another script sees.
 *
 * The code returns four values: the handler that turns errors into tables, the table of globals,
 * the proxy for that table, and the list of all proxies. The proxies themselves must stay empty.
 */
export const PRELUDE: string = `
local host = ...
local G, getinfo = _G, debug.getinfo
local byte, concat = string.byte, table.concat
local collectgarbage, error, getfenv, loadstring, next, pairs, pcall, rawget, rawset, select, setfenv, setmetatable, tostring,
  type = collectgarbage, error, getfenv, loadstring, next, pairs, pcall, rawget, rawset, select, setfenv, setmetatable,
  tostring, type
-- Functions that are created from here on see this empty table, which cannot be changed, instead of the globals.
local seal = {}
local sealed = setmetatable({}, seal)
setfenv(1, sealed)

local READONLY = 'Attempt to modify a readonly table'
local function refuse() error(READONLY, 2) end
seal.__newindex, seal.__metatable = refuse, false
-- The library behind each proxy.
local inner = {}
local function protect(library)
  local outer = setmetatable({}, { __index = library, __newindex = refuse, __metatable = sealed })
  inner[outer] = library
  return outer
end

local function wrong(name, index, expected, found)
  error("bad argument #" .. index .. " to '" .. name .. "' (" .. expected .. " expected, got " .. found .. ")", 3)
end
-- Bytecode could read and write memory outside the script. The space makes Lua parse it as source, which fails.
local function read(text, name)
  if type(text) == 'string' and byte(text) == 27 then return loadstring(' ' .. text, name or text) end
  return loadstring(text, name)
end
local function step(table, key) return next(inner[table] or table, key) end
local function plain(isFine, ...)
  if isFine then return true, ... end
  local err = ...
  local text = type(err) == 'table' and rawget(err, 'err')
  return false, type(text) == 'string' and text or err
end

local globals = {
  _VERSION = G._VERSION, assert = G.assert, error = error, gcinfo = G.gcinfo, getmetatable = G.getmetatable,
  ipairs = G.ipairs, next = step, rawequal = G.rawequal, select = select, tonumber = host.base.tonumber,
  tostring = tostring, type = type, unpack = G.unpack, xpcall = G.xpcall,
  pairs = function(...)
    local table = ...
    if inner[table] then return step, table end
    if type(table) ~= 'table' then wrong('pairs', 1, 'table', select('#', ...) == 0 and 'no value' or type(table)) end
    return next, table
  end,
  rawget = function(table, key) return rawget(inner[table] or table, key) end,
  rawset = function(table, ...)
    if inner[table] then error(READONLY, 0) end
    return rawset(table, ...)
  end,
  setmetatable = function(table, ...)
    if inner[table] then error(READONLY, 0) end
    return setmetatable(table, ...)
  end,
  -- Returns an error of Redis as text, as it was before errors became tables.
  pcall = function(...) return plain(pcall(...)) end,
  -- Scripts cannot change the settings of the garbage collector, which they share.
  collectgarbage = function(what, ...)
    if what == nil or what == 'collect' or what == 'count' or what == 'step' then return collectgarbage(what, ...) end
    return 0
  end,
  loadstring = read,
  load = function(next, name)
    if type(next) ~= 'function' then wrong('load', 1, 'function', type(next)) end
    local parts = {}
    local part = next()
    while part and part ~= '' do
      parts[#parts + 1] = part
      part = next()
    end
    return read(concat(parts), name or '=(load)')
  end,
  getfenv = function(target)
    if type(target) == 'function' or target == 0 then return getfenv(target) end
    return getfenv((target or 1) + 1)
  end,
  setfenv = function(target, table)
    local level = type(target) == 'number' and target + 1 or target
    if target == 0 or getfenv(level) == sealed then
      error("'setfenv' cannot change environment of given object", 2)
    end
    return setfenv(level, table)
  end,
}

-- Adds the server's functions to a Lua library. They replace functions of the same name.
local function join(library, others)
  for name, value in pairs(others) do library[name] = value end
  return library
end
local texts = join(G.string, host.string)
texts.gfind = texts.gmatch
local libraries = {
  bit = host.bit, cjson = host.cjson, cmsgpack = host.cmsgpack, coroutine = G.coroutine, math = join(G.math, host.math),
  os = { clock = G.os.clock }, string = texts, struct = host.struct, table = G.table,
  redis = join(host.redis, {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    REDIS_VERSION = '7.0.0', REDIS_VERSION_NUM = 0x00070000,
  }),
}
local outers = {}
for name, library in pairs(libraries) do
  globals[name] = protect(library)
  outers[#outers + 1] = globals[name]
end
globals.server = globals.redis

-- Strings have the library's functions as methods.
local methods = G.getmetatable('')
methods.__index, methods.__metatable = texts, sealed

setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})
local world = protect(globals)
globals._G = world
outers[#outers + 1], outers[#outers + 2] = world, sealed

local function fail(err)
  local level, at = 2, getinfo(2, 'S')
  while at and (at.what == 'C' or at.what == 'tail' or at.source == '=prelude') do
    level = level + 1
    at = getinfo(level, 'S')
  end
  if type(err) ~= 'table' then err = { err = 'ERR ' .. tostring(err) } end
  if at then err.source, err.line = at.source, getinfo(level, 'l').currentline end
  return err
end
return fail, globals, world, outers
`
