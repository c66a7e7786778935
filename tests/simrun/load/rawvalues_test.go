package load

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The numbers of a plain key and of a key with a TTL.
const (
	plain   = 2
	withTTL = rawWithTTL * perFamily
)

// advance advances the clock of an otherwise idle world.
func advance(v *rawValues, d time.Duration) ports.Instant {
	v.world.Run(ports.Instant(time.Second).Add(d), nil)
	return v.world.Now()
}

func newValues(t *testing.T) *rawValues {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	t.Cleanup(w.Close)
	v := &rawValues{world: w, known: map[string]*rawValue{}}
	v.begin("applied", rawValue{key: plain, began: advance(v, 1)})
	v.end("applied", app.Applied, advance(v, 2))
	v.begin("refused", rawValue{key: plain, began: advance(v, 1)})
	v.end("refused", app.NotApplied, advance(v, 2))
	v.begin("open", rawValue{key: plain, began: advance(v, 1)})
	v.begin("short", rawValue{key: withTTL, ttl: 3 * time.Second, began: advance(v, 1)})
	v.end("short", app.Applied, advance(v, 2))
	return v
}

func TestRawValuesAccept(t *testing.T) {
	v := newValues(t)
	now := advance(v, time.Second)
	for _, text := range []string{"", "applied", "open"} {
		v.checkRead(plain, text, now)
	}
	v.checkRead(withTTL, "short", now)
	v.checkOwnRead(withTTL, "short", now)
	v.checkTTL(withTTL, 3*time.Second)
	v.checkOwnRead(withTTL, "", advance(v, 3*time.Second+2))
	v.checkRead(withTTL, "short", advance(v, 4*time.Second)) // stores count whole seconds
	v.checkRead(withTTL, "", advance(v, 4*time.Second))
	require.Empty(t, v.violations())
}

func TestRawValuesReject(t *testing.T) {
	for what, wrong := range map[string]func(v *rawValues){
		"which was never written": func(v *rawValues) { v.checkRead(plain, "thin air", v.world.Now()) },
		"was never written to it": func(v *rawValues) { v.checkRead(withTTL, "applied", v.world.Now()) },
		"told not to be applied":  func(v *rawValues) { v.checkRead(plain, "refused", v.world.Now()) },
		"which was overwritten": func(v *rawValues) {
			v.begin("later", rawValue{key: plain, began: advance(v, maxDelay+time.Second)})
			v.end("later", app.Applied, v.world.Now())
			v.checkRead(plain, "applied", advance(v, maxDelay+2*time.Second))
		},
		"whose life of 3s is over": func(v *rawValues) { v.checkRead(withTTL, "short", advance(v, 5*time.Second)) },
		"has lost \"short\"":       func(v *rawValues) { v.checkOwnRead(withTTL, "", advance(v, 3*time.Second)) },
		"\"other\" instead of":     func(v *rawValues) { v.checkOwnRead(withTTL, "other", v.world.Now()) },
		"4s left to live":          func(v *rawValues) { v.checkTTL(withTTL, 4*time.Second) },
		"0s left to live":          func(v *rawValues) { v.checkTTL(withTTL, 0) },
		"3s left of the 1s": func(v *rawValues) {
			v.begin("next", rawValue{key: withTTL, ttl: time.Second})
			v.end("next", app.Applied, v.world.Now())
			v.checkTTL(withTTL, 3*time.Second)
		},
		"seen, and told not to be ": func(v *rawValues) { v.checkRead(plain, "open", 1); v.end("open", app.NotApplied, 2) },
	} {
		v := newValues(t)
		wrong(v)
		require.NotEmpty(t, v.violations(), what)
		require.Contains(t, v.violations()[0], what)
	}
}

// A write with an unknown outcome may be applied after a later acknowledged write.
func TestUnknownRawWriteMayArriveLate(t *testing.T) {
	v := newValues(t)
	for _, outcome := range []app.Outcome{app.Unknown, app.Applied} {
		v.begin("next", rawValue{key: withTTL, ttl: time.Second})
		v.end("next", outcome, v.world.Now())
		v.checkOwnRead(withTTL, "short", v.world.Now())
		v.checkTTL(withTTL, 3*time.Second)
	}
	require.Empty(t, v.violations())
}

// A duplicated raw write may restore an overwritten value. A value that was never written is still a violation.
func TestDuplicatedRawWriteMayRestoreValue(t *testing.T) {
	v := newValues(t)
	v.world.Crash(1)
	v.checkOwnRead(withTTL, "", v.world.Now())
	v.checkRead(plain, "thin air", v.world.Now())
	v.checkRead(withTTL, "short", advance(v, 5*time.Second))
	require.True(t, v.repeated())
	require.Len(t, v.violations(), 1)
	v.checkRead(withTTL, "short", advance(v, 3*time.Second+ttlSlack+maxDelay+time.Second))
	require.Len(t, v.violations(), 2)
	require.True(t, new(rawValues).repeated())
}

// The linearizability check omits unknown writes that were never read, and keys with an unknown deletion.
func TestDefiniteOmitsUnobservedWrites(t *testing.T) {
	v := newValues(t)
	v.begin("lost", rawValue{key: plain + 1})
	v.checkRead(plain, "open", advance(v, 3))
	write := func(key int, value string, unknown bool) RegisterOp {
		return RegisterOp{Register: key, Kind: RegisterWrite, New: value, Unknown: unknown}
	}
	read := RegisterOp{Register: plain, Found: "open"}
	seen := write(plain, "open", false)
	seen.Ended = v.world.Now()
	require.Equal(t, []RegisterOp{write(plain, "applied", false), seen, read}, v.definite([]RegisterOp{
		write(plain, "applied", false), write(plain, "open", true), read, write(plain+1, "lost", true),
		write(plain+2, "", true), {Register: plain + 2, Found: "x"}, write(withTTL, "short", false),
	}))
}
