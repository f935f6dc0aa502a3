// Package badgerview reads the files of a closed Badger v4 database. Only [DeleteTables] and
// [MergeTables] modify them.
//
// Badger repairs a database while opening it: Badger truncates its manifest, memtable files and
// newest value log file, and deletes tables. Its read-only mode rejects the files of a killed
// process. A View shows what badger.Open would find, so that the caller can validate that first.
//
// This package holds all of the log's knowledge of Badger's file names and formats. [CheckFormat]
// compares that knowledge with the files that the linked version of Badger writes.
package badgerview
