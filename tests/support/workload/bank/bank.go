// Package bank is a self-checking workload. Workers transfer money between accounts and write a receipt in the same
// transaction. Afterwards each reported outcome is checked against the stored receipts.
package bank

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// DB is the client under test.
type DB interface {
	// Update runs a transaction and retries it after write conflicts.
	Update(ctx context.Context, run func(ctx context.Context, tx Txn) error) error
	// Scan visits every key with the prefix in one snapshot. Values may be nil if keysOnly is set.
	Scan(ctx context.Context, prefix []byte, keysOnly bool, visit func(key, value []byte) error) error
	// Outcome classifies an error of Update. A nil error means Committed.
	Outcome(err error) Outcome
}

// Txn is one attempt of a transaction.
type Txn interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	Put(key, value []byte) error
}

// Outcome is the outcome that the client reported for a transfer.
type Outcome int

// The possible outcomes of a transfer.
const (
	Unknown Outcome = iota
	Committed
	Aborted
)

// Config configures the workload.
type Config struct {
	// Prefix separates the keys of different runs. Clients with the same prefix share the accounts, which the first client
	// creates. Name separates their receipts.
	Prefix string
	// Apart, if set, is a prefix in another region. Every second worker stores its receipts there, so that its transfers
	// span several regions.
	Apart    string
	Name     string
	Accounts int
	Workers  int
	// Initial is the balance with which every account starts.
	Initial uint64
	// CallTimeout bounds one transfer.
	CallTimeout time.Duration
	// Pause is the time that a worker waits after each transfer, and the auditor after each snapshot.
	Pause time.Duration
}

// Bank is a running workload.
type Bank struct {
	db     DB
	config Config

	mu         sync.Mutex
	commits    []time.Time
	records    []record
	violations []string
}

// record holds the reported outcome of one transfer.
type record struct {
	receipt []byte
	outcome Outcome
	err     error
}

// Report summarises a run.
type Report struct {
	Transfers int `json:"transfers"`
	Aborted   int `json:"aborted"`
	Unknown   int `json:"unknown"`
	// Wrong describes each inconsistency found. It is empty for a correct run.
	Wrong []string `json:"wrong"`
	// LongestStall is the longest interval between two consecutive commits.
	LongestStall time.Duration `json:"longest_stall_ns"`
}

// Join returns a Bank for accounts that already exist.
func Join(db DB, config Config) *Bank { return &Bank{db: db, config: config} }

// Open creates the accounts.
func Open(ctx context.Context, db DB, config Config) (*Bank, error) {
	b := Join(db, config)
	for first := 0; first < config.Accounts; first += 100 {
		err := db.Update(ctx, func(_ context.Context, tx Txn) error {
			for i := first; i < min(first+100, config.Accounts); i++ {
				if err := tx.Put(b.account(i), encode(config.Initial)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("create accounts: %w", err)
		}
	}
	return b, nil
}

// Run runs transfers until ctx is cancelled. An auditor checks the total balance concurrently.
func (b *Bank) Run(ctx context.Context) {
	var workers sync.WaitGroup
	for w := range b.config.Workers {
		workers.Go(func() {
			random := rand.New(rand.NewPCG(uint64(w), 1))
			for n := 0; ctx.Err() == nil; n++ {
				b.transfer(ctx, random, b.receipt(w, n))
				time.Sleep(b.config.Pause)
			}
		})
	}
	workers.Go(func() {
		for ctx.Err() == nil {
			b.auditOnce(ctx)
			time.Sleep(b.config.Pause)
		}
	})
	workers.Wait()
}

// transfer moves a random amount between two accounts. It ignores the cancellation of ctx, so that the end of the run
// causes no unknown outcomes.
func (b *Bank) transfer(ctx context.Context, random *rand.Rand, receipt []byte) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.config.CallTimeout)
	defer cancel()
	from, to := random.IntN(b.config.Accounts), random.IntN(b.config.Accounts-1)
	if to >= from {
		to++
	}
	err := b.db.Update(ctx, func(ctx context.Context, tx Txn) error {
		fromBalance, err := b.balance(ctx, tx, from)
		if err != nil {
			return err
		}
		toBalance, err := b.balance(ctx, tx, to)
		if err != nil {
			return err
		}
		amount := min(1+random.Uint64N(10), fromBalance)
		return errors.Join(
			tx.Put(b.account(from), encode(fromBalance-amount)),
			tx.Put(b.account(to), encode(toBalance+amount)),
			tx.Put(receipt, encode(amount)),
		)
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	b.records = append(b.records, record{receipt: receipt, outcome: b.db.Outcome(err), err: err})
	if err == nil {
		b.commits = append(b.commits, time.Now())
	}
}

// auditOnce checks that the total balance in one snapshot equals the initial total.
func (b *Bank) auditOnce(ctx context.Context) {
	total, err := b.Total(ctx)
	if err == nil && total != b.Expected() {
		b.mu.Lock()
		b.violations = append(b.violations, fmt.Sprintf("a snapshot holds %d instead of %d", total, b.Expected()))
		b.mu.Unlock()
	}
}

// Expected is the sum of all balances at any time.
func (b *Bank) Expected() uint64 { return uint64(b.config.Accounts) * b.config.Initial }

// Total sums all balances in one snapshot.
func (b *Bank) Total(ctx context.Context) (uint64, error) {
	var total uint64
	accounts := 0
	err := b.db.Scan(ctx, []byte(b.config.Prefix+"/account/"), false, func(_, value []byte) error {
		accounts++
		total += binary.BigEndian.Uint64(value)
		return nil
	})
	if err == nil && accounts != b.config.Accounts {
		err = fmt.Errorf("scan found %d accounts of %d", accounts, b.config.Accounts)
	}
	return total, err
}

// Committed returns the times of all commits so far, oldest first.
func (b *Bank) Committed() []time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	commits := slices.Clone(b.commits)
	slices.SortFunc(commits, time.Time.Compare)
	return commits
}

// Audit checks the total balance and each reported outcome against the stored data. The cluster must be healthy.
func (b *Bank) Audit(ctx context.Context) (Report, error) {
	b.mu.Lock()
	records := slices.Clone(b.records)
	report := Report{Wrong: slices.Clone(b.violations)}
	b.mu.Unlock()
	total, err := b.Total(ctx)
	if err != nil {
		return report, fmt.Errorf("final audit: %w", err)
	}
	if total != b.Expected() {
		report.Wrong = append(report.Wrong, fmt.Sprintf("%d in the end instead of %d", total, b.Expected()))
	}
	receipts, err := b.receipts(ctx)
	if err != nil {
		return report, fmt.Errorf("read receipts: %w", err)
	}
	for _, r := range records {
		written := receipts[string(r.receipt)]
		switch r.outcome {
		case Committed:
			report.Transfers++
			if !written {
				report.Wrong = append(report.Wrong, fmt.Sprintf("%s: committed without its receipt", r.receipt))
			}
		case Aborted:
			report.Aborted++
			if written {
				report.Wrong = append(report.Wrong, fmt.Sprintf("%s: aborted with its receipt: %v", r.receipt, r.err))
			}
		case Unknown:
			report.Unknown++
		}
	}
	commits := b.Committed()
	for i := 1; i < len(commits); i++ {
		report.LongestStall = max(report.LongestStall, commits[i].Sub(commits[i-1]))
	}
	return report, nil
}

func (b *Bank) receipts(ctx context.Context) (map[string]bool, error) {
	found := map[string]bool{}
	prefixes := []string{b.config.Prefix}
	if b.config.Apart != "" {
		prefixes = append(prefixes, b.config.Apart)
	}
	for _, prefix := range prefixes {
		own := fmt.Appendf(nil, "%s/receipt/%s/", prefix, b.config.Name)
		err := b.db.Scan(ctx, own, true, func(key, _ []byte) error {
			found[string(key)] = true
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (b *Bank) receipt(worker, n int) []byte {
	prefix := b.config.Prefix
	if worker%2 == 1 && b.config.Apart != "" {
		prefix = b.config.Apart
	}
	return fmt.Appendf(nil, "%s/receipt/%s/%04d/%08d", prefix, b.config.Name, worker, n)
}

func (b *Bank) account(i int) []byte {
	return fmt.Appendf(nil, "%s/account/%06d", b.config.Prefix, i)
}

func (b *Bank) balance(ctx context.Context, tx Txn, i int) (uint64, error) {
	value, err := tx.Get(ctx, b.account(i))
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

func encode(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
