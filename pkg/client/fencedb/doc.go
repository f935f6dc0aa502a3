// Package fencedb makes databases reject writes from stale lock holders. Use [Tx] for PostgreSQL,
// MySQL, MariaDB and SQLite, [TxPgx] for pgx, and [Redis] or [RedisEval] for Redis. The package
// follows the table layout, Redis hash and rules documented in package [fence], so programs in
// other languages can share the same data. It imports no database driver.
//
// A holder's writes never commit after those of a newer, conflicting holder, and a call that
// returns [ErrStale] has changed nothing. These guarantees require that:
//
//   - all code that accesses the data performs this check, with the same name and table;
//   - all fencing tokens come from the same cluster;
//   - the database never loses a committed transaction.
//
// See docs/reference/fences.md for what happens when a holder stalls at each point of a transaction.
//
// The check is based on Chubby's sequencers (Burrows, OSDI 2006, section 2.4).
package fencedb
