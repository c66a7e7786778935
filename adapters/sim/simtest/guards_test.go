package simtest

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

func TestEachGuardSwitchesReduceOff(t *testing.T) {
	for name, r := range guardRows() {
		t.Run(name, r.check)
	}
}

// guardRows has a row for each condition that switches Reduce off. A name with a dot is that of a method.
func guardRows() map[string]row {
	rows := timestampGuardRows()
	maps.Copy(rows, otherGuardRows())
	return rows
}

// uses is switchesOff for a task that needs no preparation.
func uses(obstacle string, task func(scene)) row {
	return switchesOff(obstacle, func(s scene) func() { return func() { task(s) } })
}

// timestampGuardRows has the guards of timestamps and leases.
func timestampGuardRows() map[string]row {
	commitsWith := func(obstacle string, opt app.TxnOption) row {
		return uses(obstacle, func(s scene) { s.tryPut(keyX, opt) })
	}
	withLease := func(obstacle string, task func(scene, *lease.Lease)) row {
		return uses(obstacle, func(s scene) { task(s, must(lease.TryAcquire(s, s.db, keyZ))) })
	}
	putX := func(_ context.Context, tx *app.Txn) error { return tx.Put(keyX, newValue) }
	always := func(context.Context, ports.Timestamp) (ports.Timestamp, error) { return ports.MaxTimestamp, nil }
	const option, bound = "an option for the commit timestamp", "a bound on the commit timestamp"
	return map[string]row{
		"Snapshot.TS": tickets("Snapshot.TS", func(s scene) ports.Timestamp { return s.snapshot().TS() }),
		"Txn.StartTS": tickets("Txn.StartTS", func(s scene) ports.Timestamp { return s.begin().StartTS() }),
		"Txn.ID": tickets("Txn.ID", func(s scene) ports.Timestamp {
			tx := s.begin()
			s.w.NoErr(tx.Put(keyX, newValue))
			return must(tx.ID()).StartTS
		}),
		"opaque call":   tickets(`the call "timestamp"`, func(s scene) ports.Timestamp { return must(s.db.Timestamp(s)) }),
		"Admin.ServeGC": uses("Admin.ServeGC", func(s scene) { callCancelled(s.db.Admin(), "ServeGC") }),
		"StartAt": switchesOff("StartAt", func(s scene) func() {
			ts := must(s.db.Timestamp(s))
			return func() { s.begin(app.StartAt(ts)) }
		}),
		"WithStartTS of client-go": switchesOff("a start timestamp of its own choice", func(s scene) func() {
			ts := must(s.db.Timestamp(s))
			return func() {
				defer app.AccessOf(s.db.SnapshotAt(0)).Search().HideTimestamps(ts)()
				s.begin(app.StartAt(ts))
			}
		}),
		"Client.SnapshotAt": uses("the snapshot of an earlier call", func(s scene) {
			var commit app.Commit
			s.tryPut(keyX, app.ReportCommit(&commit))
			must(s.db.SnapshotAt(commit.TS).Get(s, keyX))
		}),

		"CausalConsistency": commitsWith(option, app.CausalConsistency()),
		"CheckCommitTS":     commitsWith(option, app.CheckCommitTS(func(ports.Timestamp) bool { return true })),
		"ValidUntil":        commitsWith(option, app.ValidUntil(always)),
		"AlsoValidUntil":    commitsWith(bound, app.AlsoValidUntil(always)),
		"AlsoValidUntil with a fence": withLease(bound, func(s scene, l *lease.Lease) {
			s.w.NoErr(l.Update(s, putX, app.AlsoValidUntil(always)))
		}),
		"StartTS with a fence": withLease("Txn.StartTS", func(s scene, l *lease.Lease) {
			s.w.NoErr(l.Update(s, func(_ context.Context, tx *app.Txn) error {
				return tx.Put(keyX, fmt.Append(nil, tx.StartTS()))
			}))
		}),
		"Lease.Token":  withLease("Lease.Token", func(_ scene, l *lease.Lease) { l.Token() }),
		"Holder":       withLease("the Holder", func(s scene, _ *lease.Lease) { must(lease.Get(s, s.snapshot(), keyZ)) }),
		"lease record": withLease("the record of a lease", func(s scene, _ *lease.Lease) { must(s.db.Get(s, keyZ)) }),
		"shared lease": withLease("one lease in several tasks", func(s scene, l *lease.Lease) { s.w.Go("b", l.Release) }),
	}
}

func otherGuardRows() map[string]row {
	return map[string]row{
		"Client.Close": race(txnData, readX, func(s scene) string {
			return codeOf(s.db.Close(s))
		}, "1/ok client-closed/ok").unreduced("Close of a client"),
		"ReadCommitted": race(txnData, func(s scene) string {
			return scanned(s.snapshot().With(app.ReadCommittedChecked()).Scan(s, byOne...))
		}, overwrite, "11/ok 1write-conflict/ok 22/ok write-conflict/ok").unreduced("read committed isolation"),
		"goroutine": uses("a goroutine", func(s scene) {
			done := make(chan string)
			go func() { done <- readX(s) }()
			<-done
		}),
		"Do": uses("World.Do", func(s scene) { s.w.Do(func(*sim.World) {}) }),
		"interceptor": switchesOff("an interceptor", func(s scene) func() {
			s.w.Intercept(ports.VerbGet, func(*sim.Exchange) {})
			return func() { readX(s) }
		}),
		"own request": {program: ownRequest, outcomes: "sent", obstacle: "requests that it builds itself"},
		"capacity": {
			cfg:      sim.Config{Reads: sim.Capacity{PerSecond: 10}},
			program:  func(s scene) string { return s.runWithReaders(readX) },
			outcomes: "key-not-found", obstacle: "stores with a capacity",
		},
	}
}

func (r row) unreduced(obstacle string) row {
	r.obstacle = obstacle
	return r
}

// tickets returns the row of two tasks that draw a timestamp, and then overwrite one key. Either can have the older
// ticket, and either can write last.
func tickets(obstacle string, draw func(scene) ports.Timestamp) row {
	return row{obstacle: obstacle, outcomes: "false/0 false/1 true/0 true/1", program: func(s scene) string {
		var drawn [2]ports.Timestamp
		raw := s.w.Client("raw").Raw()
		task := func(i int) action {
			return func(s scene) string {
				drawn[i] = draw(s)
				return codeOf(raw.Put(s, keyZ, fmt.Append(nil, i)))
			}
		}
		s.run(task(0), task(1))
		return fmt.Sprint(drawn[0] < drawn[1], "/", shown(raw.Get(s, keyZ)))
	}}
}

// ownRequest sends a request in a call that has begun before the first task, when the call itself is no obstacle.
func ownRequest(s scene) string {
	direct := query.NewDirect(s.w.Client("engine", app.WithHooks(taskStarter{s.w})))
	method := query.Method{Name: "/tikvpb.Tikv/MvccGetByStartTs", Header: 1, Fault: 1, ReadOnly: true}
	for region, err := range s.db.Admin().Regions(s, app.KeyRange{}) {
		_, _ = direct.Call(s, must(region, err), method, nil) // the simulated store need not know the method
	}
	return s.runWithReaders(func(scene) string { return "sent" })
}

// taskStarter is a hook that starts a task in each call.
type taskStarter struct{ w *World }

func (h taskStarter) OnCallStart(ctx context.Context, _ app.CallStart) context.Context {
	h.w.Go("idle", func(context.Context) error { return nil })
	return ctx
}

func (taskStarter) OnCallEnd(context.Context, app.CallEnd) {}

// The writer is too old only if it begins before both sleeps of its rival, and commits after them. The stored data does
// not show when it has begun.
func TestCommitWithinKeepsReduceOn(t *testing.T) {
	writer := func(s scene) string { return s.tryPut(keyX, app.CommitWithin(3*time.Second)) }
	sleeper := func(s scene) string {
		for range 2 {
			time.Sleep(2 * time.Second)
			must(s.db.Get(s, keyY))
		}
		return "done"
	}
	race(txnData, writer, sleeper, "ok/done transaction-too-old/done").check(t)
	race(txnData, sleeper, writer, "done/ok done/transaction-too-old").check(t)
}
