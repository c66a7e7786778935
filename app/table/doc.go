// Package table stores typed records with secondary indexes, inside the caller's transactions and snapshots. An index
// can be added, repaired and dropped while the service runs. Records can expire; see [Expiring].
//
// Declare the keys with package tuple, and say how a record gives its keys:
//
//	var (
//		space  = tuple.New("people")
//		ids    = tuple.Of1[string](space.Sub("id"))
//		emails = tuple.Of1[string](space.Sub("email"))
//		people = table.New(tuple.Space(ids), func(p Person) []byte { return ids.Key(p.ID) },
//			table.Unique(tuple.Space(emails), func(p Person) []byte { return emails.Key(p.Email) }))
//	)
//
// A new table needs no set-up, but its first writes conflict with each other. That hides write skew in a simulated
// test, so call [Table.Build] there first. To add an index, deploy code that declares it with [Index.Later], and then
// call Build. docs/guide/tables.md describes deployments and rollbacks, and docs/dump-format.md the stored format.
//
// # Guarantee
//
// A table's catalog lists each of its indexes as building or ready. In every snapshot whose catalog calls an index
// ready, that index has exactly the entries of the records, provided that all writes go through this package.
//
// Each write call reads the catalog, and updates the listed indexes. It fails if it does not declare one of them, and
// it makes its transaction commit within a minute. A build lists the index, and waits for that minute, after which no
// transaction that has missed the listing can commit. It then corrects the entries in batches. If a writer and a batch
// disagree about an entry, both write its key, so one of them runs again.
package table
