package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// The seats are the keys from seatsStart to seatsEnd, which span several regions of an empty unistore. At most
	// seatLimit of them may exist.
	seatsStart, seatsEnd = "l", "v"
	seatLimit            = 5
	// bookingTimeout limits how long [booking.await] waits for its condition.
	bookingTimeout = time.Minute
	// checkedCommits is the maximum number of commits whose reads are compared with the stored versions.
	checkedCommits = 300
)

func seatKey(n uint64) []byte {
	return fmt.Appendf(nil, "%c/seat/%016x", seatsStart[0]+byte(n%uint64(seatsEnd[0]-seatsStart[0])), n)
}

// booking is a workload whose transactions count the seats. A transaction books a new seat if there is room, and
// cancels one otherwise. No two bookings write the same key, so snapshot isolation lets them exceed the limit.
type booking struct {
	client *tikvx.Client
	// stop ends the workers and waits for them. The fields below may then be read without the mutex.
	stop func()

	mu      sync.Mutex
	commits []seatCommit
	// attempts counts the runs of transactions, and interrupted the Updates that an outage has ended. most is the largest
	// number of seats that a transaction has found.
	attempts, interrupted, most int
	violations                  []string
}

// seatCommit is a committed transaction with the seats that it has found.
type seatCommit struct {
	ts    tikvx.Timestamp
	found []string
}

// startBooking starts the workers. Every other worker's transactions are pessimistic.
func startBooking(ctx context.Context, client *tikvx.Client, options ...tikvx.TxnOption) *booking {
	b := &booking{client: client}
	running, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for i := range workers {
		own := slices.Clip(options)
		if i%2 == 1 {
			own = slices.Clip(append(own, tikvx.Pessimistic()))
		}
		all.Go(func() {
			for running.Err() == nil {
				b.update(ctx, own)
			}
		})
	}
	b.stop = func() {
		cancel()
		all.Wait()
	}
	return b
}

func (b *booking) update(ctx context.Context, options []tikvx.TxnOption) {
	var commit tikvx.Commit
	var found []string
	err := b.client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
		if found, err = listSeats(tx.Scan(ctx, seatRange())); err != nil {
			return err
		}
		b.mu.Lock()
		b.attempts, b.most = b.attempts+1, max(b.most, len(found))
		b.mu.Unlock()
		if len(found) < seatLimit {
			return tx.Put(seatKey(rand.Uint64()), []byte("booked"))
		}
		return tx.Delete([]byte(found[rand.IntN(len(found))]))
	}, append(options, tikvx.ReportCommit(&commit))...)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case err == nil:
		b.commits = append(b.commits, seatCommit{commit.TS, found})
	case ctx.Err() != nil, errors.Is(err, tikvx.ErrUnavailable), tikvx.Retryable(err):
		b.interrupted++
	default:
		b.violations = append(b.violations, fmt.Sprintf("booking: %v", err))
	}
}

func seatRange() tikvx.ScanOption { return tikvx.Range([]byte(seatsStart), []byte(seatsEnd)) }

func listSeats(scan iter.Seq2[tikvx.KV, error]) (seats []string, _ error) {
	for kv, err := range scan {
		if err != nil {
			return nil, err
		}
		seats = append(seats, string(kv.Key))
	}
	return seats, nil
}

// await polls a condition on the fields that the mutex protects.
func (b *booking) await(ctx context.Context, what string, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, bookingTimeout)
	defer cancel()
	for {
		b.mu.Lock()
		done := holds()
		b.mu.Unlock()
		if done {
			return nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
	}
}

// awaitCommits waits for n more commits.
func (b *booking) awaitCommits(ctx context.Context, n int) error {
	b.mu.Lock()
	want := len(b.commits) + n
	b.mu.Unlock()
	return b.await(ctx, fmt.Sprint(n, " transactions commit"), func() bool { return len(b.commits) >= want })
}

// checkReads checks up to checkedCommits of the commits: the seats that a transaction has read must be those that
// existed just before its commit_ts. It records each mismatch as a violation. Call it after stop.
func (b *booking) checkReads(ctx context.Context) error {
	for i := 0; i < len(b.commits); i += 1 + len(b.commits)/checkedCommits {
		c := b.commits[i]
		seats, err := listSeats(b.client.SnapshotAt(c.ts-1).Scan(ctx, seatRange()))
		if err != nil {
			return err
		}
		if !slices.Equal(seats, c.found) {
			b.violations = append(b.violations,
				fmt.Sprintf("booking: the commit at %d has read %q, and follows %q", c.ts, c.found, seats))
		}
	}
	return nil
}
