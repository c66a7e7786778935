package app

import "github.com/tikvx/tikvx/ports"

// ReadCommitted makes a snapshot ignore locks (TiKV's isolation level RC). Reads return the newest version committed at
// or before the snapshot's timestamp, and never wait for a transaction. They can miss some or all writes of a
// transaction that has already committed, because [Txn.Commit] returns once the outcome is certain and commits the
// secondaries in the background. The option suits estimates and monitoring. By default a snapshot sees all writes of a
// transaction or none.
func ReadCommitted() SnapshotOption { return isolation(ports.IsolationRC) }

// ReadCommittedChecked makes a snapshot's reads fail with [ErrConflict] if a key has a version newer than the snapshot,
// or is being written (TiKV's isolation level RCCheckTS). A successful read therefore returns the newest value. TiKV
// also counts records that change no value, such as rollback records.
//
// After [ErrConflict], read from a new snapshot without this option. Unlike a checked read, that read waits for the
// writing transaction, or resolves the locks that a finished transaction has left.
func ReadCommittedChecked() SnapshotOption { return isolation(ports.IsolationRCCheckTS) }

type isolation ports.Isolation

func (o isolation) applySnapshot(s *readSettings) { s.isolation = ports.Isolation(o) }
