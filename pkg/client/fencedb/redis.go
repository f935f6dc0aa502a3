package fencedb

import (
	"context"
	"crypto/sha1"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// redisGate is the check, a file of its own for programs in other languages.
//
//go:embed gate.lua
var redisGate string

// RedisFunc sends one command to Redis and returns its reply. With go-redis:
//
//	func(ctx context.Context, args ...any) (any, error) { return rdb.Do(ctx, args...).Result() }
//
// A client that repeats a command whose reply was lost may run it twice, or be refused the second time after it has
// written the first (go-redis: MaxRetries -1 turns that off).
type RedisFunc func(ctx context.Context, args ...any) (any, error)

// RedisKey returns the key of the hash that has the fences of a name. It must neither expire nor be evicted. In a Redis
// cluster the keys that it protects need its tag, {name}.
func RedisKey(name string) string { return "fences:{" + name + "}" }

// Redis checks the lock's fence and runs a command on a key, as one step. It returns the command's reply, or [ErrStale].
func Redis(ctx context.Context, do RedisFunc, lock Lock, command, key string, args ...any) (any, error) {
	return RedisEval(ctx, do, lock, "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))", []string{key}, append([]any{command}, args...)...)
}

// RedisEval checks the lock's fence and runs a Lua script, which finds keys in KEYS and args in ARGV, as one step. It
// returns the script's reply, or [ErrStale]. Redis does not undo what a script did before it failed.
func RedisEval(ctx context.Context, do RedisFunc, lock Lock, script string, keys []string, args ...any) (any, error) {
	if do == nil {
		return nil, errors.New("a fenced command needs a function that sends it")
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
	if says(err, "NOSCRIPT") {
		call[0], call[1] = "EVAL", script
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
