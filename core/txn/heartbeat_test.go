package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// No heartbeat is sent for a transaction that is older than MaxTxnLife, or after the commit's deadline.
func TestHeartbeatStopsAtMaxAgeOrDeadline(t *testing.T) {
	for name, shape := range map[string]func(p *Params){
		"too old":  func(p *Params) { p.Began = began.Add(-time.Hour) },
		"too late": func(p *Params) { p.Deadline = began.Add(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			p := params(view(t, "put a 1", "put z 2"))
			shape(&p)
			play := newCommitRunner(p)
			transcript := play.Script(t, "start\nprewritten #1\ntimer #3")
			require.NotContains(t, transcript, "HeartBeat")
			require.True(t, play.c.heartbeat.Done())
		})
	}
}

// A heartbeat is due when half of the TTL has passed. The TTL doubles up to 20 s, but never exceeds three times the
// transaction's age. The request counts it from start_ts, in milliseconds.
func TestHeartbeatsDoubleTheTTLWithinThreeTimesTheAge(t *testing.T) {
	const start = ports.Instant(time.Minute)
	type beat struct{ age, ttl int64 }
	for name, c := range map[string]struct {
		locked ports.Instant
		want   []beat
	}{
		"on time": {start, []beat{{1500, 3000}, {3000, 6000}, {6000, 12000}, {12000, 20000}, {22000, 20000}}},
		// The lock's age is unknown if a request for it got no response.
		"early": {0, []beat{{0, 3000}, {1500, 4500}, {3750, 9000}}},
	} {
		k := &KeepAlive{}
		k.Init(KeepAliveParams{StartTS: ms(1000), Began: start, Locked: c.locked, Primary: []byte("a")})
		r := newRunner(k)
		r.Now, r.Env.Clock.At = start, start
		r.Script(t, "start")
		for _, want := range c.want {
			r.Script(t, fmt.Sprintf("timer #%d", r.Pending()))
			age := r.Now.Sub(start).Milliseconds()
			ttl := int64(r.Effects[0].Request.(*ports.TxnHeartBeatRequest).AdviseLockTTL) - age
			require.Equal(t, want, beat{age, ttl}, name)
			r.Script(t, fmt.Sprintf("beaten #%d", r.Pending()))
		}
	}
}
