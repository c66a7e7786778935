package feedmodel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// copier copies the values of keys, and checks that each change follows the last one. It also passes each change to an
// outside system. Write n of a key stores n, or deletes the key if n is a multiple of deleteEvery.
type copier struct {
	w           *simtest.World
	deleteEvery int
	// flaky makes some calls of the outside system fail or hang.
	flaky atomic.Bool

	// seen has each write that the outside system has got.
	seen sync.Map
	// sorts counts the log's records about sorted backlogs.
	sorts atomic.Int64
}

func keyIn(prefix string, key []byte) []byte { return append([]byte(prefix), key...) }

// write makes the next write of the keys from one number up to another, and counts it outside the feed's range.
func (c *copier) write(ctx context.Context, db *app.Client, from, to int) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		n, err := Number(ctx, tx, keyIn("writes/", OrderKey(from)))
		value := []byte(strconv.Itoa(n + 1))
		for i := from; i < to && err == nil; i++ {
			if (n+1)%c.deleteEvery == 0 {
				err = tx.Delete(OrderKey(i))
			} else {
				err = tx.Put(OrderKey(i), value)
			}
			err = errors.Join(err, tx.Put(keyIn("writes/", OrderKey(i)), value))
		}
		return err
	})
}

func (c *copier) apply(ctx context.Context, tx *app.Txn, changes []app.Change) error {
	c.w.Sometimes("a transaction is divided", changes[0].StartTS != 0 && bytes.Compare(changes[0].Key, OrderKey(2)) > 0)
	time.Sleep(time.Duration(c.w.Choose(200)) * time.Millisecond)
	for _, change := range changes {
		if err := c.copyChange(ctx, tx, change); err != nil {
			return err
		}
	}
	switch fault := c.w.Choose(20); {
	case !c.flaky.Load():
	case fault == 18:
		return fmt.Errorf("the outside system is down: %w", app.ErrUnavailable)
	case fault == 19:
		<-ctx.Done()
		return errors.New("the outside system does not respond")
	}
	return nil
}

// copyChange applies a change, and stores the numbers of the key's first and last applied write.
func (c *copier) copyChange(ctx context.Context, tx *app.Txn, change app.Change) error {
	copyKey, firstKey, lastKey := keyIn("copy/", change.Key), keyIn("first/", change.Key), keyIn("last/", change.Key)
	stored, err := tx.BatchGet(ctx, [][]byte{copyKey, lastKey})
	if err != nil {
		return err
	}
	n, _ := strconv.Atoi(string(change.Value))
	if change.Deleted {
		n, _ = strconv.Atoi(string(change.Previous))
		n++
	}
	c.send(change.Key, n)
	old, _ := stored.Get(copyKey)
	last, err := stored.Get(lastKey)
	if err != nil {
		err = tx.Put(firstKey, []byte(strconv.Itoa(n)))
	} else if string(last) != strconv.Itoa(n-1) {
		c.w.Errorf("%s: write %d follows write %s", change.Key, n, last)
	}
	if !bytes.Equal(old, change.Previous) {
		c.w.Errorf("%s: the copy has %q, but the change replaces %q", change.Key, old, change.Previous)
	}
	err = errors.Join(err, tx.Put(lastKey, []byte(strconv.Itoa(n))))
	c.w.Sometimes("a key is deleted", change.Deleted)
	if change.Deleted {
		return errors.Join(err, tx.Delete(copyKey))
	}
	return errors.Join(err, tx.Put(copyKey, change.Value))
}

func (c *copier) send(key []byte, n int) {
	_, again := c.seen.Swap(fmt.Sprintf("%s#%d", key, n), true)
	c.w.Sometimes("the outside system gets a change again", again)
}

// Write receives the log.
func (c *copier) Write(line []byte) (int, error) {
	c.sorts.Add(1)
	return len(line), nil
}

// checkCopy returns an error unless data has a complete copy of a key. If fromStart is set, the feed was created before
// the key's first write.
func (c *copier) checkCopy(data map[string][]byte, key []byte, fromStart bool) error {
	read := func(prefix string) int {
		n, _ := strconv.Atoi(string(data[prefix+string(key)])) // 0 for an absent key
		return n
	}
	first, last, writes := read("first/"), read("last/"), read("writes/")
	switch {
	case read("") != read("copy/"):
		return fmt.Errorf("%s has write %d, but its copy has write %d", key, read(""), read("copy/"))
	case fromStart && first != 1:
		return fmt.Errorf("%s: the feed has begun with write %d", key, first)
	case first == 0:
		return nil // the key was already deleted when the feed was created
	case last != writes:
		return fmt.Errorf("%s: the feed has applied write %d of %d", key, last, writes)
	}
	for n := first; n <= writes; n++ {
		if _, ok := c.seen.Load(fmt.Sprintf("%s#%d", key, n)); !ok {
			return fmt.Errorf("the outside system lacks write %d of %s", n, key)
		}
	}
	return nil
}
