package run

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

// candidate is a process that campaigns for the lease in every way that package lease offers. After its client is
// closed, it opens another.
type candidate struct {
	*leaseScenario
	id, restarts int
	// name is the name of the client db.
	name string
	db   *app.Client
	// last is the candidate's last lease, or nil.
	last *lease.Lease
}

func (c *candidate) open(opts ...app.ClientOption) {
	c.name = fmt.Sprintf("candidate%d.%d", c.id, c.restarts)
	c.db = c.connect(c.name, opts...)
	c.restarts++
}

// crash closes the client without waiting for its calls.
func (c *candidate) crash() {
	ctx, cancel := context.WithTimeout(c.w.Context(), time.Millisecond)
	defer cancel()
	_ = c.db.Close(ctx) // the error reports abandoned work
}

func (c *candidate) holds() bool { return c.last != nil && c.last.Context().Err() == nil }

// sleep waits for a random time below limit.
func (c *candidate) sleep(limit time.Duration) {
	time.Sleep(limit / 64 * time.Duration(c.w.Choose(64)))
}

func (c *candidate) run(ctx context.Context) {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, c.ttl/2*time.Duration(1+c.w.Choose(4)))
		err := c.step(call)
		cancel()
		c.checkError(err)
		c.sleep(time.Second)
		c.w.Do(func(*sim.World) {
			select {
			case <-c.db.Done():
				c.open()
			default:
			}
		})
	}
}

// step campaigns for the lease once and writes under it, or prunes expired leases.
func (c *candidate) step(ctx context.Context) error {
	acquire, key, ttl := lease.Acquire, []byte(leaseKey), lease.TTL(c.ttl)
	switch c.w.Choose(6) {
	case 0:
		pruned, err := lease.Prune(ctx, c.db, []byte(leasePrefix))
		c.w.Do(func(*sim.World) { c.Marks[MarkLeasePruned] += uint64(pruned) })
		return err
	case 1, 2:
		return lease.Lead(ctx, c.db, key, func(ctx context.Context, l *lease.Lease) error {
			c.lead(ctx, l)
			return nil
		}, ttl)
	case 3:
		acquire = lease.TryAcquire
	}
	l, err := acquire(ctx, c.db, key, ttl, lease.Value([]byte(c.name)))
	if err != nil {
		return err
	}
	c.lead(ctx, l) // ctx does not end with the lease, so only the fence stops the writes
	release, cancel := context.WithTimeout(c.w.Context(), c.ttl/3)
	defer cancel()
	return l.Release(release)
}

// lead writes under a new lease for a while. The caller releases the lease afterwards.
func (c *candidate) lead(ctx context.Context, l *lease.Lease) {
	w := c.w
	w.Do(func(world *sim.World) {
		c.last = l
		c.history.tenures = append(c.history.tenures, l)
		c.history.checkContexts(world)
	})
	for range 1 << w.Choose(6) {
		if err := c.write(ctx, l); errors.Is(err, lease.ErrLost) || ctx.Err() != nil {
			break
		}
		c.sleep(c.ttl / 12)
	}
	switch w.Choose(8) {
	case 0:
		c.crash()
	case 1, 2, 3: // the release overtakes a write
		if delay := 50 * time.Millisecond << w.Choose(6); !c.healed {
			w.Script(fmt.Sprintf("delay by=%v client=%s verb=Prewrite", delay, c.name))
		}
		w.Go(c.name+".write", func(ctx context.Context) error { _ = c.write(ctx, l); return nil })
		c.sleep(20 * time.Millisecond)
	}
}

// write runs one fenced transaction with random keys and options, and records its outcome. Each value is the index of
// the write in the history.
func (c *candidate) write(ctx context.Context, l *lease.Lease) error {
	first := c.w.Choose(len(fencedKeys))
	write := &fencedWrite{token: l.Token(), keys: fencedKeys[first : first+1+c.w.Choose(len(fencedKeys)-first)]}
	value := []byte(strconv.Itoa(len(c.history.writes)))
	c.history.writes = append(c.history.writes, write)
	opts := c.writeOptions(write)
	err := l.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Get(ctx, []byte(write.keys[0])); err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		for _, key := range write.keys {
			if err := tx.Put([]byte(key), value); err != nil {
				return err
			}
		}
		if c.w.Choose(32) == 1 {
			c.sleep(c.ttl)
		}
		return nil
	}, opts...)
	c.checkError(err)
	c.w.Do(func(*sim.World) { write.err = err })
	return err
}

// writeOptions returns the options of a fenced transaction.
func (c *candidate) writeOptions(write *fencedWrite) []app.TxnOption {
	switch c.w.Choose(10) {
	case 0:
		return []app.TxnOption{app.Pessimistic()}
	case 1:
		return []app.TxnOption{app.Serializable()}
	case 2:
		return []app.TxnOption{app.CausalConsistency()}
	case 3, 4:
		// The caller's own bound may lie below or far above the fence's, and is never raised.
		window := time.Millisecond << (4 * c.w.Choose(5))
		return []app.TxnOption{app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			if write.bound == 0 {
				write.bound = at + ports.ComposeTimestamp(window.Milliseconds(), 0)
			}
			return write.bound, nil
		})}
	}
	return nil
}

// checkError fails the run on an error that no fault explains.
func (c *candidate) checkError(err error) {
	if errors.Is(err, app.ErrMisuse) || errors.Is(err, app.ErrInternal) || errors.Is(err, lease.ErrFormat) {
		c.w.Errorf("candidate %d: %v", c.id, err)
	}
}
