package rig

import (
	"context"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// TestServersKeepTheContractOfServiceGC runs the service safe point contract, which the simulator also implements,
// against a real PD 8.x.
func TestServersKeepTheContractOfServiceGC(t *testing.T) {
	built := servers(t) // the first build takes minutes, which must not count against the timeout
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := Start(ctx, built, t.TempDir(), Config{Stores: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	timers := clock.New()
	defer timers.Close()
	client, err := pd.Open(ctx, pd.Config{Endpoints: []string{c.Endpoint}, Clock: timers})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	porttest.ServiceGC(t, &porttest.ServiceGCRig{
		Host: porttest.Host{Clock: timers}, Calls: client, Now: ports.TimestampAt(time.Now()),
	})
}
