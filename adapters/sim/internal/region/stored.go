package region

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
)

// Stored returns the number of stored keys, and a function that returns the i-th key in PD's key encoding. If both raw
// and transactional keys exist and Config.Mixed is not set, Config.RawKeys selects the kind.
func (g *Groups) Stored() (n int, key func(i int) []byte) {
	keys, raws := g.Engine.Len(), g.Engine.RawLen()
	if g.Config.Mixed {
		return keys + raws, func(i int) []byte {
			if i < keys {
				return mvcc.AppendEncoded(nil, g.Engine.KeyAt(i))
			}
			return mvcc.AppendEncoded(nil, g.Engine.RawKeyAt(i-keys))
		}
	}
	if raws > 0 && (g.Config.RawKeys || keys == 0) {
		return raws, func(i int) []byte { return bytes.Clone(g.Engine.RawKeyAt(i)) }
	}
	return keys, func(i int) []byte { return mvcc.AppendEncoded(nil, g.Engine.KeyAt(i)) }
}
