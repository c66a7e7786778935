package connect

import (
	"cmp"
	"context"
	"time"

	"github.com/tikvx/tikvx"
)

// At its start, client-go asks PD once a second, up to 100 times (pd: client/servicediscovery/service_discovery.go).
const (
	startupInterval    = time.Second
	defaultStartupWait = 100 * startupInterval
)

// awaitPD repeats open while PD is unavailable. It starts no attempt after wait has passed, or once ctx is done. A wait
// of 0 is client-go's default.
func awaitPD(ctx context.Context, wait time.Duration, open func() (*tikvx.Client, error)) (*tikvx.Client, error) {
	end := time.Now().Add(cmp.Or(wait, defaultStartupWait))
	for {
		next := time.After(startupInterval)
		db, err := open()
		if !tikvx.Retryable(err) {
			return db, err
		}
		select {
		case <-next:
		case <-ctx.Done():
		}
		if ctx.Err() != nil || !time.Now().Before(end) {
			return nil, err
		}
	}
}
