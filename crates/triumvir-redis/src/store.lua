#!lua flags=no-cluster
-- Stores a batch with its receipt. With the line above, a server that is full or read-only refuses the script before it begins.
--
-- KEYS: the participant's hash, and the key of each message.
-- ARGV: the connection's word; the receipt, or nothing to only check the messages; then for each message its command,
--       the number of its further arguments, and these.
--
-- Answers {0, ''} if it is done, {-1, ''} if the connection is fenced, and {N, why} if message N is refused.

local word, receipt = ARGV[1], ARGV[2]
if receipt ~= '' and redis.call('HGET', KEYS[1], 'connection') ~= word then
    return {-1, ''}
end

-- An error does not roll a script back. So all that can fail is checked before the first write.
local needs = {XADD = 'stream', LPUSH = 'list'}
local leaves = {XADD = 'stream', LPUSH = 'list', SET = 'string', DEL = 'none'}
local writes, types, at = {}, {}, 3
for number = 1, #KEYS - 1 do
    local key, command, count = KEYS[number + 1], ARGV[at], tonumber(ARGV[at + 1])
    local write = {command, key, unpack(ARGV, at + 2, at + 1 + count)}
    if not redis.acl_check_cmd(unpack(write)) then
        return {number, 'the user lacks the permission for ' .. command .. ' on this key'}
    end
    if needs[command] then
        local found = types[key] or redis.call('TYPE', key).ok
        if found ~= 'none' and found ~= needs[command] then
            return {number, 'the key holds a ' .. found .. ', not a ' .. needs[command]}
        end
    end
    writes[number], types[key], at = write, leaves[command], at + 2 + count
end
if receipt == '' then
    return {0, ''}
end

-- If a write fails nevertheless, the receipt says that the batch is stored in part.
redis.call('HSET', KEYS[1], 'receipt', receipt .. ' begun')
for _, write in ipairs(writes) do
    redis.call(unpack(write))
end
redis.call('HSET', KEYS[1], 'receipt', receipt)
return {0, ''}
