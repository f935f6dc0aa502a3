// Package config holds the settings of a node and validates them.
//
// [Config.Complete] fills in defaults and rejects settings that cannot work before the node opens
// anything. Each rejection is an [Error] that names the flag. An address that other machines can
// reach requires TLS or --insecure.
//
// The package also derives member IDs and the bootstrap cluster hash from the settings. Data
// directories store both, so the derivation must never change.
package config
