package app

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/lock"
)

// doubtTime is how long a client tries to remove the locks of a transaction whose outcome is unknown. They live for
// twenty seconds at most when they are not renewed.
const doubtTime = 30 * time.Second

// resolveLater removes the locks of a transaction in the background whose commit has ended with an unknown outcome, as
// soon as it is decided. Else they would stay until another transaction, or the garbage collector, meets them. Tests of
// users rest on what commits in two phases leave behind, so that only clients with [FastCommits] do it.
func (c *Client) resolveLater(t *Txn, primary []byte, locked [][]byte) {
	if !c.settings.fastCommits {
		return
	}
	keys := slices.Clone(locked)
	for i := range keys {
		keys[i] = bytes.Clone(keys[i])
	}
	p := lock.TxnResolverParams{
		StartTS: t.start, Primary: primary, Keys: keys, Attributes: t.snapshot.options.attributes,
		Deadline: c.driver.Now().Add(doubtTime),
	}
	// A client that is being closed leaves the locks to others.
	_, _ = poolsOf(c).doubts.Host(func(m *lock.TxnResolver) { m.Init(p) })
}
