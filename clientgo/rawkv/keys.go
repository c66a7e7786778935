package rawkv

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/convert"
)

// Get returns the value of a key, or nil if the key does not exist. An empty value is not nil.
func (c *Client) Get(ctx context.Context, key []byte, opts ...RawOption) ([]byte, error) {
	if len(key) == 0 { // tikvx finds the empty key only by a scan
		_, values, err := c.Scan(ctx, nil, []byte{0}, 1, SetColumnFamily(c.settings.Load().resolve(opts).family))
		if len(values) == 0 {
			return nil, err
		}
		return values[0], nil
	}
	ctx, release := c.client.UntilClose(ctx)
	defer release()
	value, err := c.view(opts).Get(ctx, key)
	if errors.Is(err, tikvx.ErrNotFound) {
		return nil, nil
	}
	return value, convert.Error(ctx, err)
}

// BatchGet returns for each key what [Client.Get] would.
func (c *Client) BatchGet(ctx context.Context, keys [][]byte, opts ...RawOption) ([][]byte, error) {
	ctx, release := c.client.UntilClose(ctx)
	defer release()
	pairs, err := c.view(opts).BatchGet(ctx, convert.WithoutEmptyKeys(keys))
	if err != nil {
		return nil, convert.Error(ctx, err)
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		if len(key) > 0 {
			values[i], _ = pairs.Get(key) // nil if the key does not exist
		} else if values[i], err = c.Get(ctx, key, opts...); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// GetKeyTTL returns the seconds until a key expires, 0 if it never does, and nil if it does not exist.
func (c *Client) GetKeyTTL(ctx context.Context, key []byte, opts ...RawOption) (*uint64, error) {
	ctx, release := c.client.UntilClose(ctx)
	defer release()
	ttl, err := c.view(opts).TTL(ctx, key)
	switch {
	case errors.Is(err, tikvx.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, convert.Error(ctx, err)
	}
	seconds := uint64(ttl / time.Second)
	return &seconds, nil
}

// Put sets a key.
func (c *Client) Put(ctx context.Context, key, value []byte, opts ...RawOption) error {
	return convert.Error(ctx, c.view(opts).Put(ctx, key, value))
}

// PutWithTTL sets a key that expires after ttl seconds, or never if ttl is 0.
func (c *Client) PutWithTTL(ctx context.Context, key, value []byte, ttl uint64, opts ...RawOption) error {
	if ttl == 0 {
		return c.Put(ctx, key, value, opts...)
	}
	return convert.Error(ctx, c.view(opts).Put(ctx, key, value, tikvx.TTL(convert.Seconds(ttl))))
}

// BatchPut sets each key to the value with the same index. It is not atomic.
func (c *Client) BatchPut(ctx context.Context, keys, values [][]byte, opts ...RawOption) error {
	return c.BatchPutWithTTL(ctx, keys, values, nil, opts...)
}

// BatchPutWithTTL is [Client.BatchPut] with TTLs. ttls has a TTL in seconds for each key, or is empty if no key
// expires.
func (c *Client) BatchPutWithTTL(ctx context.Context, keys, values [][]byte, ttls []uint64, opts ...RawOption) error {
	switch {
	case len(keys) != len(values):
		return errors.New("the len of keys is not equal to the len of values")
	case len(ttls) > 0 && len(ttls) != len(keys):
		return errors.New("the len of ttls is not equal to the len of values")
	}
	pairs := make([]tikvx.KV, len(keys))
	for i := range pairs {
		pairs[i] = tikvx.KV{Key: keys[i], Value: values[i]}
		if len(ttls) > 0 {
			pairs[i].TTL = convert.Seconds(ttls[i])
		}
	}
	return convert.Error(ctx, c.view(opts).BatchPut(ctx, pairs))
}

// Delete deletes a key, which need not exist.
func (c *Client) Delete(ctx context.Context, key []byte, opts ...RawOption) error {
	return convert.Error(ctx, c.view(opts).Delete(ctx, key))
}

// BatchDelete deletes keys. It is not atomic.
func (c *Client) BatchDelete(ctx context.Context, keys [][]byte, opts ...RawOption) error {
	return convert.Error(ctx, c.view(opts).BatchDelete(ctx, keys))
}

// CompareAndSwap sets a key to value if its current value equals previous. A nil previous means that the key must not
// exist. CompareAndSwap returns the value that it found, as [Client.Get] would, and whether it has set the key. It
// needs [Client.SetAtomicForCAS].
func (c *Client) CompareAndSwap(
	ctx context.Context, key, previous, value []byte, opts ...RawOption,
) ([]byte, bool, error) {
	if !c.settings.Load().atomic {
		return nil, false, errors.New("using CompareAndSwap without enable atomic mode")
	}
	var swap tikvx.Swap
	var err error
	if previous == nil {
		swap, err = c.view(opts).PutIfAbsent(ctx, key, value)
	} else {
		swap, err = c.view(opts).CompareAndSwap(ctx, key, previous, value)
	}
	return swap.Previous, swap.Swapped, convert.Error(ctx, err)
}
