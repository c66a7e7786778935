package serve

import (
	"sync"

	"github.com/tikvx/tikvx/ports"
)

// maxPrimaries is the number of transactions in one generation of [primaries].
const maxPrimaries = 1 << 14

// primaries remembers the primary keys of the latest transactions. The primary key is optional in a commit request, and
// most clients omit it, but the condition "primary" of a fault script must match their commits too. The lock cannot
// supply the key, because it is gone when a client repeats a commit. The zero value is ready for concurrent use.
type primaries struct {
	mu sync.Mutex
	// A full current generation replaces the previous one.
	current, previous map[ports.Timestamp]string
}

// complete records the primary key of a prewrite or a flush, and adds it to a commit request that names none.
func (p *primaries) complete(req ports.Request) {
	switch r := req.(type) {
	case *ports.PrewriteRequest:
		p.record(r.StartTS, r.Primary)
	case *ports.FlushRequest:
		p.record(r.StartTS, r.Primary)
	case *ports.CommitRequest:
		if len(r.Primary) == 0 {
			r.Primary = p.lookUp(r.StartTS)
		}
	}
}

func (p *primaries) record(start ports.Timestamp, primary []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil || len(p.current) == maxPrimaries {
		p.current, p.previous = map[ports.Timestamp]string{}, p.current
	}
	p.current[start] = string(primary)
}

// lookUp returns the primary key of a transaction, or nil if it is unknown.
func (p *primaries) lookUp(start ports.Timestamp) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, generation := range []map[ports.Timestamp]string{p.current, p.previous} {
		if primary, ok := generation[start]; ok {
			return []byte(primary)
		}
	}
	return nil
}
