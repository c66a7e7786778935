package pd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// barriers is a list of GC barriers, sorted by name.
type barriers []barrier

type barrier struct {
	name string
	ts   ports.Timestamp
	// expires is the expiration time, rounded up to a whole second. The barrier is still valid at that time.
	expires time.Time
	forever bool
}

// reservedBarrier is the barrier name that PD reserves for the GC worker (pkg/utils/keypath:
// GCWorkerServiceSafePointID).
const reservedBarrier = "gc_worker"

func (b *barrier) expired(now time.Time) bool { return !b.forever && now.After(b.expires) }

// describe formats a blocking barrier as PD does (pkg/storage/endpoint/gc_states.go: String).
func (b *barrier) describe(kind string) string {
	expires := "<nil>"
	if !b.forever {
		expires = b.expires.String()
	}
	return fmt.Sprintf("%s { BarrierID: %+q, BarrierTS: %d, ExpirationTime: %+q }", kind, b.name, b.ts, expires)
}

// info returns the barrier as PD reports it, with the remaining TTL in whole seconds (server/gc_service.go:
// gcBarrierToProto).
func (b *barrier) info(now time.Time) ports.Barrier {
	barrier := ports.Barrier{Name: b.name, TS: b.ts, TTL: ports.Forever}
	if !b.forever {
		barrier.TTL = max(b.expires.Sub(now).Truncate(time.Second), 0)
	}
	return barrier
}

func (l *barriers) find(name string) (int, bool) {
	return slices.BinarySearchFunc(*l, name, func(b barrier, name string) int { return strings.Compare(b.name, name) })
}

// set creates or updates the requested barrier and returns it in the reply.
func (l *barriers) set(req *ports.AdminRequest, now time.Time, a *ports.AdminReply) {
	b := newBarrier(req, now)
	a.Found, a.Barrier = true, b.info(now)
	i, found := l.find(b.name)
	if found {
		(*l)[i] = b
		return
	}
	*l = slices.Insert(*l, i, b)
}

// remove deletes a barrier and returns it in the reply.
func (l *barriers) remove(name string, now time.Time, a *ports.AdminReply) {
	i, found := l.find(name)
	if !found {
		return
	}
	a.Found, a.Barrier = true, (*l)[i].info(now)
	*l = slices.Delete(*l, i, i+1)
}

// maxExpired is the maximum number of expired barriers that one etcd transaction can delete. A transaction allows 128
// operations (etcd: max-txn-ops), and two of them write the safe point and the revision
// (pkg/storage/endpoint/gc_states.go: RunInGCStateTransaction).
const maxExpired = 126

// countExpired returns the number of expired barriers.
func (l *barriers) countExpired(now time.Time) int {
	n := 0
	for i := range *l {
		if (*l)[i].expired(now) {
			n++
		}
	}
	return n
}

// lowest deletes the expired barriers and returns the lowest barrier below target, or nil. Ties go to the first name.
func (l *barriers) lowest(target ports.Timestamp, now time.Time) *barrier {
	*l = slices.DeleteFunc(*l, func(b barrier) bool { return b.expired(now) })
	var found *barrier
	for i := range *l {
		if b := &(*l)[i]; b.ts < target {
			found, target = b, b.ts
		}
	}
	return found
}

// newBarrier builds the requested barrier. The TTL is rounded up to a second, as in PD's client (pd/client:
// roundUpDurationToSeconds), and so is the expiration time (NewGCBarrier).
func newBarrier(req *ports.AdminRequest, now time.Time) barrier {
	ttl := roundTTL(req.TTL)
	b := barrier{name: req.Name, ts: req.TS, forever: ttl == ports.Forever}
	if !b.forever {
		b.expires = roundUp(now.Add(ttl))
	}
	return b
}

func roundTTL(ttl time.Duration) time.Duration {
	rest := ttl % time.Second
	switch {
	case rest == 0:
		return ttl
	case ttl > ports.Forever-(time.Second-rest):
		return ports.Forever
	}
	return ttl - rest + time.Second
}

func roundUp(t time.Time) time.Time {
	return t.Add(time.Second - time.Nanosecond).Truncate(time.Second)
}
