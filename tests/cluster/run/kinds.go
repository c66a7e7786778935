package main

import (
	"context"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// runKinds runs three more workloads concurrently on the bank's accounts: one with two-phase commit, one with
// pessimistic transactions and one with client-go.
func runKinds(ctx context.Context, client *tikvx.Client, pd string, length time.Duration, sum *result) error {
	kinds := map[string]db{
		"two-phase":   {Client: client, options: []tikvx.TxnOption{tikvx.TwoPhaseOnly()}, modes: new(modes)},
		"pessimistic": {Client: client, options: []tikvx.TxnOption{tikvx.Pessimistic()}, lockReads: true, modes: new(modes)},
	}
	peer, err := buildPeer(ctx, "bank")
	if err != nil {
		return err
	}
	banks := map[string]*bank.Bank{}
	var running sync.WaitGroup
	for name, db := range kinds {
		b := bank.Join(db, bank.Config{
			Prefix: "bank", Apart: "z/bank", Name: name, Accounts: accounts, Workers: workers / 2, Initial: initial,
			CallTimeout: 40 * time.Second,
		})
		banks[name] = b
		running.Go(func() {
			bounded, cancel := context.WithTimeout(ctx, length)
			defer cancel()
			b.Run(bounded)
		})
	}
	report, err := runPeer(ctx, peer, pd, length)
	running.Wait()
	if err != nil {
		return err
	}
	sum.add("client-go", report)
	for name, b := range banks {
		report, err := b.Audit(ctx)
		if err != nil {
			return err
		}
		sum.add(name, report)
		sum.transfers += report.Transfers
		sum.unknown += report.Unknown
		if report.Transfers == 0 {
			sum.violations = append(sum.violations, name+": no transfer was committed")
		}
	}
	sum.addModes("two-phase", kinds["two-phase"].modes, tikvx.TwoPhase)
	sum.addModes("pessimistic", kinds["pessimistic"].modes, tikvx.OnePhase, tikvx.AsyncCommit)
	return nil
}
