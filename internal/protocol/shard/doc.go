// Package shard defines how a shard group maps to locks, keys to shards and shards to workers. The
// workers of a group may run different versions, so none of these mappings may change.
package shard
