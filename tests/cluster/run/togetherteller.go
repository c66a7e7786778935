package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

const (
	// tellerVariable is the environment variable that makes this program a [teller].
	tellerVariable = "TIKVX_TELLER"
	// receiptPrefix is the prefix of the receipts' keys. Each worker of each teller has its own key, whose value names the
	// worker's last transfer. A key shared with the next lease holder would cause write conflicts, which would hide a
	// missing fence.
	receiptPrefix = "watch/receipt/"
	// tellerTTL is the lease's TTL. maxTellerTakeover limits the time from a holder's failure until its successor has the
	// lease.
	tellerTTL         = 15 * time.Second
	maxTellerTakeover = tellerTTL + maxTakeover - leaseTTL
	// tellerPause is the time between two rounds of transfers.
	tellerPause = 500 * time.Millisecond
)

// teller is one process of the bank's application. It keeps a cache of the accounts with Follow, and transfers money
// while it holds the lease. Its standard output has a [tellerEvent] in each line.
type teller struct {
	PD, Keyspace string
	// GCLife is the GC life time if the process runs GC, or else 0.
	GCLife time.Duration

	client *tikvx.Client
	gate   *requestGate
}

// tellerEvent is the start or the end of a tenure, the outcome of a transfer, or a violation.
type tellerEvent struct {
	Time         time.Time
	Began, Ended tikvx.Timestamp `json:",omitempty"`
	Receipt      string          `json:",omitempty"`
	Outcome      string          `json:",omitempty"`
	// Resolved is set if the outcome is that of ResolveOutcome.
	Resolved bool   `json:",omitempty"`
	Wrong    string `json:",omitempty"`
}

func (e tellerEvent) report() {
	e.Time = time.Now()
	_ = json.NewEncoder(os.Stdout).Encode(e) // one write; the audit detects a run without events
}

// tenureName is the prefix of a tenure's receipts.
func tenureName(token tikvx.Timestamp) string { return string(tokenText(token)) + "/" }

// becomeTeller runs a [teller] and never returns, if this process was started as one. Otherwise it does nothing.
func becomeTeller() {
	settings := os.Getenv(tellerVariable)
	if settings == "" {
		return
	}
	t := teller{gate: newRequestGate()}
	err := json.Unmarshal([]byte(settings), &t)
	if err == nil {
		err = t.run(context.Background())
	}
	tellerEvent{Wrong: fmt.Sprint("a teller has ended: ", err)}.report()
	os.Exit(1)
}

// run starts the teller's tasks: the cache, the campaign for the lease and, if GCLife is set, GC. It returns the result
// of the first task that ends.
func (t *teller) run(ctx context.Context) (err error) {
	t.client, err = openIn(ctx, t.PD, t.Keyspace, tikvx.WithLogger(slog.Default()),
		tikvx.WithTxnDefaults(tikvx.Serializable()))
	if err != nil {
		return err
	}
	ended := make(chan error, 3)
	if t.GCLife > 0 {
		go func() { ended <- t.client.Admin().ServeGC(ctx, t.GCLife, tikvx.Every(time.Minute)) }()
	}
	go func() {
		cache := emptyMirror(t.client)
		ended <- followBank(ctx, cache, func(tikvx.WatchBatch) {
			for _, text := range cache.wrong {
				tellerEvent{Wrong: text}.report()
			}
		})
	}()
	go func() {
		ended <- lease.Lead(ctx, t.client, []byte(leaseKey), t.lead, lease.TTL(tellerTTL),
			lease.Value([]byte(strconv.Itoa(os.Getpid()))))
	}()
	return <-ended
}

// lead runs rounds of three concurrent transfers. The accounts 2i and 2i+1 are partners, whose joint balance must not
// become negative. Two transfers each withdraw over half of one joint balance, from different accounts, so that
// snapshot isolation would break the rule. The third is between partners, needs no validation, and can commit fast.
func (t *teller) lead(ctx context.Context, l *lease.Lease) error {
	tellerEvent{Began: l.Token()}.report()
	context.AfterFunc(ctx, tellerEvent{Ended: l.Token()}.report)
	for round := 0; sleep(ctx, tellerPause) == nil; round++ {
		pairs := rand.Perm(busyAccounts / 2)
		var workers sync.WaitGroup
		for i, w := range []withdrawal{
			{from: 2 * pairs[0], to: 2 * pairs[1], gated: ports.VerbPrewrite},
			{from: 2*pairs[0] + 1, to: 2*pairs[2] + 1, gated: ports.VerbCommit},
			{from: 2 * pairs[3], to: 2*pairs[3] + 1, gated: ports.VerbPrewrite},
		} {
			w.key = fmt.Appendf(nil, "%s%d/%d", receiptPrefix, os.Getpid(), i)
			w.receipt = fmt.Sprint(tenureName(l.Token()), round, "/", i)
			workers.Go(func() { t.transfer(ctx, l, w) })
		}
		workers.Wait()
	}
	return nil
}

// transfer runs a withdrawal under the lease, and reports its outcome.
func (t *teller) transfer(ctx context.Context, l *lease.Lease, w withdrawal) {
	err := l.Update(ctx, w.run, tikvx.Hooks(gatedVerb{t.gate, w.gated}))
	if err != nil && !errors.Is(err, lease.ErrLost) && !errors.Is(err, tikvx.ErrCancelled) && !isTransient(err) {
		tellerEvent{Wrong: fmt.Sprintf("the transfer %s has failed: %v", w.receipt, err)}.report()
	}
	id, unknown := tikvx.TxnIDOf(err)
	if unknown {
		later, cancel := context.WithTimeout(context.WithoutCancel(ctx), catchUpWithin)
		defer cancel()
		_, err = t.client.ResolveOutcome(later, id)
	}
	if tikvx.OutcomeOf(err) == tikvx.Unknown && !errors.Is(err, tikvx.ErrTooOld) {
		tellerEvent{Wrong: fmt.Sprintf("the outcome of the transfer %s stays unknown: %v", w.receipt, err)}.report()
	}
	tellerEvent{Receipt: w.receipt, Outcome: tikvx.OutcomeOf(err).String(), Resolved: unknown}.report()
}

// withdrawal moves just over half of the joint balance of an account and its partner, and puts its receipt at key.
type withdrawal struct {
	from, to int
	key      []byte
	receipt  string
	// gated is the command type whose requests wait at the [requestGate].
	gated ports.Verb
}

func (w withdrawal) run(ctx context.Context, tx *tikvx.Txn) error {
	var balances [3]int
	for i, account := range []int{w.from, w.from ^ 1, w.to} {
		value, err := tx.Get(ctx, accountKey(account))
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		balances[i] = balanceOf(string(value))
	}
	joint := balances[0] + balances[1]
	amount := min(joint/2+1, joint)
	return errors.Join(putBalance(tx, w.from, balances[0]-amount), putBalance(tx, w.to, balances[2]+amount),
		tx.Put(w.key, []byte(w.receipt)))
}
