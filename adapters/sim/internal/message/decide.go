package message

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Decides reports whether a commit request includes the primary key, and so decides the transaction's outcome.
func Decides(r *ports.CommitRequest) bool {
	return r.IsPrimary || slices.ContainsFunc(r.Keys, func(k []byte) bool { return bytes.Equal(k, r.Primary) })
}
