package gc

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// SafeAge is the age below which GC is assumed not to pass a timestamp without notice (TiDB's GC life time is at least
// ten minutes). A collector with a shorter life time waits for this long.
const SafeAge = 5 * time.Minute

// ValidUntil returns the instant at which the cached safe point expires. The client's clock stops while its machine
// sleeps, so the safe point also expires by the wall clock.
func ValidUntil(env *sm.Env, now ports.Instant) ports.Instant {
	p := &env.SafePoint
	if p.WallUntil == 0 {
		return p.Until
	}
	return min(p.Until, now.Add(p.WallUntil.Sub(env.Wall)))
}

// MayBePassed reports whether a collector that gives no notice may have passed a timestamp, although the cached safe
// point is valid. That is so if the timestamp is older than SafeAge, or of unknown age. It is also so if the timestamp
// is nearer to the safe point than to the present: GC runs once per GC life time, so it keeps at least the newer half.
func MayBePassed(env *sm.Env, now ports.Instant, at ports.Timestamp) bool {
	if !env.SafePoint.MayBeOvertaken {
		return false
	}
	if env.Clock.TS == 0 {
		return true
	}
	age := ts.Sub(env.Clock.TS, at) + now.Sub(env.Clock.At)
	return age >= min(SafeAge, ts.Sub(at, env.SafePoint.TS))
}
