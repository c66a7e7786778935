package feedmodel

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
)

// Orders is the feed's range, and FeedKey stores its position.
var (
	Orders  = app.PrefixRange([]byte("order/"))
	FeedKey = []byte("feed/count")
)

// OrderKey returns a key of [Orders].
func OrderKey(i int) []byte { return fmt.Appendf(nil, "order/%05d", i) }

// Number reads a decimal number, which is 0 for an absent key.
func Number(ctx context.Context, r app.Reader, key []byte) (int, error) {
	value, err := r.Get(ctx, key)
	if errors.Is(err, app.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(value))
}

// RunFor runs a feed of the orders for a span of virtual time. It returns nil if the feed has run until the end.
func RunFor(ctx context.Context, db *app.Client, apply feed.Apply, opts feed.Options, d time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(d, cancel).Stop()
	if err := feed.Run(ctx, db, FeedKey, Orders, apply, opts); !errors.Is(err, app.ErrCancelled) {
		return err
	}
	return nil
}
