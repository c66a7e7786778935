package read

import "github.com/tikvx/tikvx/ports"

// Txn returns the read timestamp. The runner reports it to observers.
func (r *reader) Txn() ports.Timestamp { return r.readTS }

// Txn returns the read timestamp. The runner reports it to observers.
func (m *BatchGet) Txn() ports.Timestamp { return m.readTS }

// Txn returns the transaction's start_ts. The runner reports it to observers.
func (m *Buffered) Txn() ports.Timestamp { return m.startTS }
