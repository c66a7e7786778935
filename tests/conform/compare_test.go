package conform_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/conform"
)

func simulated(raw bool) conform.Opening {
	return func() (*conform.Target, func(), error) { return conform.Simulated(raw) }
}

// TestRandomCommandsOnEqualTargets compares the simulator with a copy whose timestamps are shifted by an hour.
func TestRandomCommandsOnEqualTargets(t *testing.T) {
	for _, r := range conform.Generators() {
		c := conform.Comparison{Simulated: simulated(r.Raw), Other: func() (*conform.Target, func(), error) {
			target, end, err := conform.Simulated(r.Raw)
			return target.Moved(time.Hour), end, err
		}}
		for seed := range uint64(100) {
			difference, err := c.Play(r, seed)
			require.NoError(t, err)
			require.Nil(t, difference, "%s, seed %d:\n%v", r.Name, seed, difference)
		}
	}
}

// TestCrashingCommandIsNotSent checks that the other store receives only the commands before one that would crash it.
func TestCrashingCommandIsNotSent(t *testing.T) {
	sent := 0
	release := func() (*conform.Target, func(), error) { return conform.SimulatedLike("8.5.7", false) }
	c := conform.Comparison{Simulated: release, Other: func() (*conform.Target, func(), error) {
		target, end, err := release()
		target.Network = interceptor{target.Network, func(ports.Request) { sent++ }}
		return target, end, err
	}}
	for name, last := range map[string]string{
		"a key twice":                     "prewrite start=20 primary=b\nput b 1\nput b 2",
		"a rollback of what is committed": "rollback start=10 keys=(a)",
	} {
		t.Run(name, func(t *testing.T) {
			sent = 0
			difference, err := c.Differ([]string{
				"prewrite start=10 primary=a\nput a 1", "commit start=10 commit=15 keys=(a)",
				"lock start=10 for-update=20 primary=a keys=(a) force", last, "get k=a ts=30",
			})
			require.NoError(t, err)
			require.Nil(t, difference)
			require.Equal(t, 3, sent)
		})
	}
}

// interceptor is a network that passes each request to change before sending it.
type interceptor struct {
	ports.Network
	change func(req ports.Request)
}

func (a interceptor) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	a.change(req)
	a.Network.Submit(to, hdr, req, deadline, tok, sink)
}

// TestRandomCommandsFindADifference checks that a deviating store is detected and the sequence is shrunk to at most
// four commands.
func TestRandomCommandsFindADifference(t *testing.T) {
	for name, change := range map[string]func(req ports.Request){
		"transactions": func(req ports.Request) {
			if r, ok := req.(*ports.CheckTxnStatusRequest); ok {
				r.RollbackIfNotExist = false
			}
		},
		"waits": func(req ports.Request) {
			if r, ok := req.(*ports.PessimisticLockRequest); ok {
				r.ForceLock = false
			}
		},
		"raw": func(req ports.Request) {
			if r, ok := req.(*ports.RawCompareAndSwapRequest); ok {
				r.Delete = false
			}
		},
	} {
		t.Run(name, func(t *testing.T) { require.LessOrEqual(t, len(findDifference(t, name, change).Commands), 4) })
	}
}

func findDifference(t *testing.T, name string, change func(req ports.Request)) *conform.Difference {
	for _, r := range conform.Generators() {
		if r.Name != name {
			continue
		}
		c := conform.Comparison{Simulated: simulated(r.Raw), Other: func() (*conform.Target, func(), error) {
			target, end, err := conform.Simulated(r.Raw)
			target.Network = interceptor{target.Network, change}
			return target, end, err
		}}
		for seed := range uint64(100) {
			difference, err := c.Play(r, seed)
			require.NoError(t, err)
			if difference != nil {
				t.Log(seed, difference)
				return difference
			}
		}
	}
	require.Fail(t, "no difference")
	return nil
}
