// Package fencedb has databases refuse holders of a lock whose time is over: [Tx] for PostgreSQL, MySQL, MariaDB and
// SQLite, [TxPgx] for pgx, [Redis] and [RedisEval] for Redis.
// It uses the table, the hash and the rules that package fence documents, so
// that programs in other languages can work on the same data. It imports no driver.
//
// It promises that nothing of a hold is committed after something of a newer one that excludes it, and that a call that
// returns [ErrStale] has changed nothing. It asks that all who touch the data pass the same check under the same name,
// in the same table, with fences of one cluster, and that the database loses no commit. docs/fences.md has what becomes of a holder that is
// stopped at each point of a transaction.
//
// The check is that of Chubby's sequencers (Burrows, OSDI 2006, section 2.4).
package fencedb
