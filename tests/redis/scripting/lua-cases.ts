/** Scripts whose replies are the same in every Redis 7. They get two keys, and the arguments "5" and "\xff\x00é". */

const lines = (text: string): string[] => text.trim().split("\n");

/** Each is returned as a reply. */
const replies = lines(String.raw`
nil
true, 2
{1, -2.9, "a", false, true, {{}}, nil, 7}
{2^53, 2^62, 2^63, -2^70, 1/0, -0.1, type}
{KEYS, ARGV}
{ok = "a\r\nb"}
{err = "MY \255 error"}
{1, {err = "x"}, {ok = 1}, {double = 1.5}, {big_number = "12"}, {map = {a = 1}}, {set = {a = true}}}
{verbatim_string = {format = "md", string = ARGV[2]}}
{redis.error_reply("one"), redis.error_reply("-MY two"), redis.error_reply(), redis.status_reply("FINE")}
{redis.sha1hex(ARGV[2]), redis.replicate_commands(), redis.LOG_WARNING, redis.REPL_ALL, _VERSION}
redis.sha1hex()
redis.setresp(4)
redis.log(redis.LOG_DEBUG, "a", 1)
redis.call()
redis.call("nope")
redis.call("get")
redis.call("get", {})
redis.call("multi")
redis.call("eval", "return 1", 0)
redis.pcall("set", KEYS[1], 1, "nope")
{redis.call("ping"), redis.call("echo", ARGV[2]), #redis.call("time"), redis.call("publish", "c", "m")}
{redis.call("set", KEYS[1], ARGV[2]), redis.call("mget", KEYS[1], KEYS[2]), redis.pcall("incr", KEYS[1])}
{redis.call("rpush", KEYS[1], 2^53, 1.5, -3, 1e15), redis.call("rename", KEYS[1], KEYS[2]), redis.call("lrange", KEYS[2], 0, -1)}
{redis.call("incrby", KEYS[1], "9007199254740993"), redis.call("incr", "other"), redis.call("dbsize")}
{redis.call("set", "", 1), redis.call("keys", "*"), redis.call("select", 3), redis.call("get", "")}
{redis.call("incr", KEYS[1]), pcall(redis.call, "lpop", KEYS[1])}
{redis.call("incr", "other"), select("#", pcall(redis.call, "lpop", "other")), pcall(redis.pcall, "lpop", "other")}
{select("#", pcall(redis.call, "get", "missing")), pcall(redis.call, "set", "other", 1)}
{select(2, pcall(redis.call)), select(2, pcall(redis.call, "get", {})), pcall(redis.call, "nope")}
{pcall(function() return pcall(redis.call, "incr", "other") end)}
{coroutine.wrap(function() return pcall(redis.call, "incr", "other") end)()}
{xpcall(function() return redis.call("incr", "other") end, function() return redis.call("incr", KEYS[1]) end)}
{("abc"):gsub(".", function(c) return redis.call("append", KEYS[2], c) end)}
{coroutine.resume(coroutine.create(function() coroutine.yield(redis.call("incr", KEYS[1])) end))}
{coroutine.wrap(function() return redis.call("incr", KEYS[2]) end)(), coroutine.running()}
redis.acl_check_cmd("set", KEYS[1], 1)
coroutine.yield()
error("text")
error({err = "MY table"})
error()
missing
{io}
debug
dofile
print
rawset(_G, "a", 1)
setmetatable(_G, {})
table.insert(math, 1)
{type(rawget(_G, "redis")), loadstring("return ARGV[1]")(), select(2, loadstring("x x"))}
loadstring(string.dump(function() return 1 end)) == nil
unpack({}, 0, 2^31 - 1)
1 +
`);

/** All results are compared as text. */
const expressions = lines(String.raw`
2^53, 1/3, 1e100, -7 % 3, 10 / 2, "10" + 1, 1766188800123 .. ""
string.format("%d %i %5d|%-16d|%016d %+d %.15d %%d %s", 2^40, -2^40, -3, 2^33, -2^33, 2^31, 2^35, "a")
string.format("%x %#X %o %u %d %d %5.2f %q %g", -1, 2^40 + 171, 2^33, 2^63, "1766188800123", -0.5, 2.345, ARGV[2], 1e20)
string.format("%d", "x")
("abc"):sub(1, math.huge), ("abc"):find("b", 2^63), ("aaa"):gsub("a", "b", 2^31)
tonumber("ffffffffff", 16), tonumber("0x1ffffffff"), tonumber("zz", 36), tonumber("8", 8), tonumber("1e3"), tonumber("")
("hello"):sub(2, 2^40), ("hello"):sub(2^40), ("hello"):sub(-2^40), ("hello"):find("l", 2^40)
math.randomseed(42), math.random(), math.random(100), math.random(-5, 5)
math.random(0)
bit.tobit(2^32 + 1.5), bit.band(255, 60, 15), bit.bor(1, 2^31), bit.bxor(5, 3), bit.bnot(0), bit.bswap(0x12345678)
bit.lshift(1, 33), bit.rshift(-1, 0), bit.arshift(-256, 4), bit.rol(0x80000001, 1), bit.ror(1, 0), bit.tohex(255, -4), bit.tohex(-1)
bit.band("a")
cjson.encode({a = 1, b = {1, 2.5, "x/\127\n" .. ARGV[2]}, c = {}, d = cjson.null, e = false, [5] = 0})
cjson.encode({1, nil, 3, 123456789012345, 1e-7, -1})
cjson.encode({[100] = 1})
cjson.encode(1/0)
cjson.encode({[true] = 1})
cjson.encode({type})
cjson.encode_max_depth(), cjson.encode_sparse_array()
cjson.encode(cjson.decode([[ {"b": [1, -2e3, null, true], "a": "\u00e9\ud83d\ude00\n\/", "1": {}, "h": 0x10} ]]))
cjson.decode("")
cjson.decode("[1,]")
cjson.decode('{"a" 1}')
cjson.decode('{"a":1,}')
cjson.decode('"abc')
cjson.decode([["\ud800"]])
cjson.decode("1 x")
cjson.encode(cjson.decode("[-1,-0.0,0.1,1.,-01.5,123456.78901234,0.000000000000001,1.5e1,99999999999999.9]"))
cjson.encode({1e-5, -1.25e-7, 2^-21, 9.999999999999999e-5, 1e14, 123456789012345, 1e100, 1/3e9})
cjson.decode("[1.5.2]")
cjson.decode("[tru]")
unpack(cjson.decode([[["\"\\\/\b\f\n\r\t", "a\u0041\u20ac"] ]]))
cjson.decode([["\ud83d\u0041"]])
cjson.encode(cjson.decode("[0,007,12 ,1234567890123456789,1.50,1E2,-0,3]")), cjson.decode("12")
cjson.decode('["a\\x"]')
cjson.decode('{"a":1 "b":2}')
cjson.encode({0.5, 1/3, -2/3, 0.1 + 0.2, 1e-4, 0.00001234, 99999999999999.5, 1234567890123.25, 0.99999999999999995, 1e14, 100.001})
cjson.encode({[("a"):rep(36)] = 1, [("b"):rep(40)] = 2, [("c"):rep(100)] = 3, [("d"):rep(5000)] = 4, [("e"):rep(33)] = 5})
cjson.decode(("["):rep(1001))
cmsgpack.pack(0, 127, 128, 65536, 2^32, -1, -33, -129, -2^31 - 1, 1.5, 0.1, 2^63, 1/0, nil, true, ("x"):rep(32), ("x"):rep(256))
cmsgpack.pack({}, {1, {a = 2}}, {[2] = 1}, {("x"):rep(20):byte(1, -1)})
cjson.encode({cmsgpack.unpack(cmsgpack.pack(300, -300, 2^40, -2^40, 0.1, 1.5, {a = {1, false}}, ("x"):rep(40)))})
cmsgpack.unpack_limit("\1\2\3\4", 2, 1)
cmsgpack.unpack_one("\1")
cmsgpack.unpack("\221\255\255\255\255")
cmsgpack.unpack("\193")
struct.pack(">bHi3l<fd!4xIsc2c0", -1, 258, -2, 2^40, 1.5, 0.1, 7, "ab", "xyz", ARGV[2]), struct.size("!bdh")
struct.unpack(">hLdsBc0", struct.pack(">hLdsBc0", -2, 2^60, 0.1, "ab", 3, "xyz"))
struct.unpack("i", "a")
struct.pack("z")
struct.pack("i")
`);

const programs = lines(`
x = 1
redis = nil
redis.call = nil
getmetatable("").__index.len = nil
getmetatable(_G).__index = {}
local n = 0 for _ in pairs(bit) do n = n + 1 end return n
local t = {} t[1] = t return cmsgpack.pack(t)
local t = {} for i = 1, 200 do t = {t} end return t
local function f() return 1 + f() end return f()
redis.setresp(3) redis.call("hset", KEYS[1], "a", 1) redis.call("zadd", KEYS[2], 1.5, "m") return {redis.call("hgetall", KEYS[1]), redis.call("zscore", KEYS[2], "m"), false, redis.call("hget", KEYS[1], "b")}
redis.setresp(3) redis.call("sadd", KEYS[1], "a") return redis.call("smembers", KEYS[1]).set.a
table.remove(ARGV, 1) redis.call("incr", KEYS[2]) return ARGV
`);

export const luaCases: readonly string[] = [
  ...replies.map((reply) => `return ${reply}`),
  ...expressions.map(
    (
      list,
    ) => `local function texts(...) local t = {} for i = 1, select("#", ...) do t[i] = tostring((select(i, ...))) end return t end
      return texts(${list})`,
  ),
  ...programs,
  "redis.call('set', KEYS[1], 'kept')\n\nreturn redis.call('incr', KEYS[1])",
  "#!lua flags=no-writes,allow-oom\nreturn redis.call('del', KEYS[1])",
  "#!lua\nreturn redis.call('incr', KEYS[1])",
  "#!lua flags=nope\nreturn 1",
  "#!lua name=a\nreturn 1",
  "#!js\nreturn 1",
  "#!lua",
  `#!lua flags="no-writes,allow-oom"\nreturn redis.call('del', KEYS[1])`,
  `#!"lua" 'flags=no-writes'\nreturn 1`,
  `#!lua flags="no-writes\nreturn 1`,
  "for i = 1, 200 do redis.call('rpush', KEYS[2], i) end redis.call('incr', KEYS[2]) redis.call('set', KEYS[1], 1)",
];
