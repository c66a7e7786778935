package connect

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/convert"
)

// Client is a tikvx client whose Close returns promptly, as client-go's does.
type Client struct {
	DB *tikvx.Client
	// Simulated is set if the client runs in virtual time.
	Simulated bool
	// open is cancelled when Close begins.
	open   context.Context
	cancel context.CancelFunc
}

// Wrap returns the Client for db.
func Wrap(db *tikvx.Client) *Client {
	open, cancel := context.WithCancel(context.Background())
	return &Client{DB: db, Simulated: bubble() != "", open: open, cancel: cancel}
}

// Context returns a context without a deadline that Close cancels.
func (c *Client) Context() context.Context { return c.open }

// UntilClose returns a child of ctx that Close cancels. It is for reads and lock waits, whose cancellation cannot cause
// an unknown outcome. The caller must call release.
func (c *Client) UntilClose(ctx context.Context) (_ context.Context, release func()) {
	switch ctx {
	case nil: // tikvx rejects the call
		return ctx, func() {}
	case context.Background():
		return c.open, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.open, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Timestamp returns a new timestamp from PD.
func (c *Client) Timestamp(ctx context.Context) (uint64, error) {
	ctx, release := c.UntilClose(ctx)
	defer release()
	ts, err := c.DB.Timestamp(ctx)
	return uint64(ts), convert.Error(ctx, err)
}

// closeGrace is how long Close waits for writes in flight, for secondaries and for the release of locks.
const closeGrace = 3 * time.Second

// Close ends reads and lock waits at once, and abandons other work after closeGrace. Abandoned work is not an error of
// Close: each abandoned call reports its own outcome, and other clients resolve the remaining locks.
func (c *Client) Close() error {
	c.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	if err := c.DB.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}
