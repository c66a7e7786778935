package lease

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/lifetime"
)

const (
	defaultTTL   = 45 * time.Second
	minTTL       = 6 * time.Second
	maxValueSize = 4 << 10
)

// Option configures a lease. If options conflict, the last one wins. Nil options are ignored.
type Option interface{ apply(*settings) }

type settings struct {
	ttl   time.Duration
	value []byte
}

// TTL sets how long a lease stays live after its last renewal, and so how long a successor waits for a holder that has
// crashed. The default is 45 s, and the minimum is 6 s. The holder renews the lease six or seven times per TTL.
//
// A holder keeps its lease if each renewal takes less than a quarter of the TTL. An outage of more than two fifths of
// the TTL can end a lease, and the election after a store's failure takes 10 to 20 s. When PD's leader changes, PD's
// time jumps by up to its save interval of 3 to 5 s. With a TTL below three times that, a successor can begin before
// the holder's context ends. Writes are fenced with any TTL.
//
// If PD needs longer than the client's PDOptions.Timeout to respond, 3 s by default, renewals fail as in an outage. If
// PD's clock stands still, no lease expires.
func TTL(d time.Duration) Option { return ttlOption(d) }

type ttlOption time.Duration

func (o ttlOption) apply(s *settings) { s.ttl = time.Duration(o) }

// Value sets the data that [Get] and [List] show for the holder, such as its address. It is empty by default, and has
// at most 4 KiB.
func Value(v []byte) Option { return valueOption(bytes.Clone(v)) }

type valueOption []byte

func (o valueOption) apply(s *settings) { s.value = o }

// settingsOf applies and checks the options of a lease.
func settingsOf(op string, opts []Option) (settings, error) {
	s := settings{ttl: defaultTTL}
	for _, o := range opts {
		if o != nil {
			o.apply(&s)
		}
	}
	switch {
	case s.ttl > 0 && lifetime.Problem(s.ttl) != "":
		return s, callerr.Misuse(op, "TTL", lifetime.Problem(s.ttl))
	case s.ttl < minTTL:
		return s, callerr.Misuse(op, "TTL", "must be at least 6 s")
	case len(s.value) > maxValueSize:
		return s, callerr.Misuse(op, "Value", "must be at most 4 KiB")
	}
	return s, nil
}
