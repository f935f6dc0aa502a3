package fencedb

import (
	"context"
	"crypto/sha1"
	_ "embed"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// redisGate is the Lua fence check. It is a separate file so that programs in other languages can
// use it.
//
//go:embed gate.lua
var redisGate string

// RedisFunc sends one command to Redis and returns its reply. With go-redis:
//
//	func(ctx context.Context, args ...any) (any, error) { return rdb.Do(ctx, args...).Result() }
//
// If the Redis client retries a command whose reply was lost, the command may run twice, or the
// retry may be rejected as stale after the first attempt has written. In go-redis, set MaxRetries
// to -1 to disable retries.
type RedisFunc func(ctx context.Context, args ...any) (any, error)

// RedisKey returns the key of the hash that stores the fences for a lock name. The key must never
// expire or be evicted. In Redis Cluster, the protected keys must have the same hash tag, {name}.
func RedisKey(name string) string { return "fences:{" + name + "}" }

// redisCommand is a script that runs one command. Lua rounds large integers, so the script rereads
// a large counter and returns it as a string.
const redisCommand = `local reply = redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))
if type(reply) == 'number' and math.abs(reply) >= 2^53 then
  local command = string.upper(ARGV[1])
  if command == 'HINCRBY' then return redis.call('HGET', KEYS[1], ARGV[2]) end
  if command == 'INCR' or command == 'INCRBY' or command == 'DECR' or command == 'DECRBY' then return redis.call('GET', KEYS[1]) end
end
return reply`

// Redis atomically checks the lock's fence and runs a command on a key. It returns the command's
// reply in RESP2 form, or [ErrStale].
//
// The command runs in Lua, whose integers are exact only below 2^53. The replies of INCR, INCRBY,
// DECR, DECRBY and HINCRBY are always exact. If any other reply contains a larger integer, Redis
// returns an error stating that the command was executed. Blocking commands do not block.
func Redis(ctx context.Context, do RedisFunc, lock Lock, command, key string, args ...any) (any, error) {
	reply, err := evalFenced(ctx, do, lock, redisCommand, []string{key}, append([]any{command}, args...))
	if errorContains(err, redisTooManyArguments) {
		return nil, fmt.Errorf("%s was not executed: Lua limits a command to fewer than 8,000 arguments; "+
			"split the command, or loop in RedisEval: %w", command, err)
	}
	if err != nil {
		return reply, err
	}
	switch strings.ToUpper(command) {
	case "INCR", "INCRBY", "DECR", "DECRBY", "HINCRBY":
		switch reply.(type) {
		case string, []byte:
			return strconv.ParseInt(fmt.Sprintf("%s", reply), 10, 64)
		}
	}
	return exact(reply)
}

// RedisEval atomically checks the lock's fence and runs a Lua script, which receives keys in KEYS
// and args in ARGV. It returns the script's reply, or [ErrStale]. The Redis server does not roll
// back the writes of a script that fails.
//
// A reply that contains an integer of magnitude 2^53 or more is an error, because Lua may have
// rounded the integer. Return such numbers as strings.
func RedisEval(ctx context.Context, do RedisFunc, lock Lock, script string, keys []string, args ...any) (any, error) {
	reply, err := evalFenced(ctx, do, lock, script, keys, args)
	if err != nil {
		return reply, err
	}
	return exact(reply)
}

func exact(reply any) (any, error) {
	if rounded(reply) {
		return nil, errors.New("the command was executed, but its reply contains an integer of magnitude 2^53 or more, " +
			"which Lua may have rounded; read the value as a string")
	}
	return reply, nil
}

// rounded reports whether a reply contains an integer that Lua may have rounded.
func rounded(reply any) bool {
	switch v := reflect.ValueOf(reply); v.Kind() {
	case reflect.Int, reflect.Int64:
		return v.Int() >= 1<<53 || v.Int() <= -1<<53
	case reflect.Slice, reflect.Map:
		if _, text := reply.([]byte); text {
			return false
		}
		for key, element := range v.Seq2() {
			if rounded(key.Interface()) || rounded(element.Interface()) {
				return true
			}
		}
	}
	return false
}

func evalFenced(ctx context.Context, do RedisFunc, lock Lock, script string, keys []string, args []any) (any, error) {
	if do == nil {
		return nil, errors.New("RedisFunc must not be nil")
	}
	if err := validate(lock); err != nil {
		return nil, err
	}
	script = redisGate + script
	number := strconv.FormatUint(lock.Fence(), 10)
	call := []any{"EVALSHA", fmt.Sprintf("%x", sha1.Sum([]byte(script))), len(keys) + 1, RedisKey(lock.Name())}
	for _, key := range keys {
		call = append(call, key)
	}
	call = append(append(call, number, strings.ToLower(string(lock.Mode()))), args...)
	reply, err := do(ctx, call...)
	if errorContains(err, redisNoScript) {
		call[0] = "EVAL"
		call[1] = script
		reply, err = do(ctx, call...)
	}
	if err != nil {
		var seen uint64
		_, rest, _ := strings.Cut(err.Error(), "STALE "+number+" ")
		if n, _ := fmt.Sscanf(rest, "%d", &seen); n == 1 {
			return nil, stale(lock, seen)
		}
	}
	return reply, err
}
