package tikvx_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// slowCalls is a hook that prints calls which take at least so long, and where their time went.
type slowCalls time.Duration

func (slowCalls) OnCallStart(context.Context, tikvx.CallStart) context.Context { return nil }

func (limit slowCalls) OnCallEnd(_ context.Context, c tikvx.CallEnd) {
	if c.Cost.Elapsed >= time.Duration(limit) {
		fmt.Printf("slow %s: %d requests, %d failed, paused for %v\n", c.Op, c.Cost.Requests, c.Cost.Retries, c.Cost.Paused)
	}
}

// A hook implements only the methods for the events that it needs.
func ExampleWithHooks() {
	ctx := context.Background()
	other, wall, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	defer other.Close(ctx)
	db, err := embed.Client(wall, "app", tikvx.WithHooks(slowCalls(time.Nanosecond)))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("page"), []byte("1"))
	})
	if err != nil {
		panic(err)
	}
	// Output: slow update: 2 requests, 0 failed, paused for 0s
}

// ReportCost adds up the cost of all calls of one transaction, snapshot or raw view.
func ExampleReportCost() {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer db.Close(ctx)
	var cost tikvx.Cost
	raw := db.Raw(tikvx.ReportCost(&cost))
	for _, page := range []string{"home", "news"} {
		if err := raw.Put(ctx, []byte(page), []byte("1")); err != nil {
			panic(err)
		}
	}
	fmt.Println(cost.Requests, "requests")
	// Output: 2 requests
}

// A client's latest events explain an unknown outcome.
func ExampleWithFlightRecorder() {
	servers := startServers()
	defer servers.Close()
	ctx, pd := context.Background(), []string{servers.PD()}

	var report strings.Builder
	db, err := tikvx.Open(ctx, pd, tikvx.WithFlightRecorder(10_000, func(events io.Reader) {
		io.Copy(&report, events) // or to a file, or a log
	}))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)

	// All responses to the commit are lost until its deadline passes.
	servers.Do(func(w *sim.World) { err = w.Script("lose-reply verb=Commit times=100") })
	if err != nil {
		panic(err)
	}
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) }
	fmt.Println(tikvx.OutcomeOf(db.Update(short, put, tikvx.TwoPhaseOnly())))
	servers.Do(func(w *sim.World) { w.Heal() })

	// The report also names times, stores, regions and transactions. It may include background work, such as the requests
	// that resolve this transaction's locks, so this prints only the steps of the commit.
	untilOutcome := strings.SplitAfter(report.String(), "commit unknown")[0]
	events := regexp.MustCompile(`request (Prewrite|Commit)|commit unknown`).FindAllString(untilOutcome, -1)
	fmt.Println(strings.Join(slices.Compact(events), "\n"))
	// Output:
	// unknown
	// request Prewrite
	// request Commit
	// commit unknown
}

// Each client appends its calls to its own file, for the command "tikvx audit". Package audit runs the same check as
// the command.
func ExampleWithRecord() {
	servers := startServers()
	defer servers.Close()
	ctx, pd := context.Background(), []string{servers.PD()}
	folder, err := os.MkdirTemp("", "records")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "calls.txt")

	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	db, err := tikvx.Open(ctx, pd, tikvx.WithRecord(file, 0.01)) // one key in a hundred
	if err != nil {
		panic(err)
	}
	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for i := range 1000 {
			if err := tx.Put(fmt.Appendf(nil, "row/%d", i), []byte("v")); err != nil {
				return err
			}
		}
		return nil
	})
	if err = errors.Join(err, db.Close(ctx), file.Close()); err != nil {
		panic(err)
	}

	source := audit.Source{Name: "calls.txt", Open: func() (io.ReadCloser, error) { return os.Open(path) }}
	report, err := audit.Check([]audit.Source{source}, record.All)
	fmt.Printf("calls=%d anomalies=%d %v\n", report.Calls, report.Anomalies, err)
	// Output: calls=1 anomalies=0 <nil>
}

// budget is a hook that admits as many requests as the channel has room for, and tags each with its table.
type budget chan struct{}

var errRunaway = errors.New("the statement has sent too many requests")

func (b budget) Admit(_ context.Context, _ tikvx.RequestStart, firstKey []byte) (tag []byte, err error) {
	select {
	case b <- struct{}{}:
		table, _, _ := bytes.Cut(firstKey, []byte("/"))
		return table, nil
	default:
		return nil, errRunaway
	}
}

// A query engine stops a runaway statement with a hook that only the statement's snapshot has.
func ExampleHooks() {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer db.Close(ctx)

	var limit app.AdmitHook = make(budget, 2)
	snap, err := db.Snapshot(ctx, tikvx.Hooks(limit), app.TaskID(42), app.TraceID([]byte("query-7"), app.TraceRequests))
	if err != nil {
		panic(err)
	}
	for _, row := range []string{"orders/1", "orders/2", "orders/3"} {
		_, err := snap.Get(ctx, []byte(row))
		fmt.Println(err, errors.Is(err, errRunaway))
	}
	// Output:
	// tikvx: key not found false
	// tikvx: key not found false
	// tikvx: get: refused by a hook true
}

// A cost has the details for a slow log.
func ExampleCost() {
	db, _, err := embed.Open(sim.Config{})
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer db.Close(ctx)

	var cost tikvx.Cost
	err = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{[]byte("orders/1"), []byte("orders/2")}); err != nil {
			return err
		}
		return tx.Put([]byte("orders/1"), []byte("paid"))
	}, tikvx.Pessimistic(), tikvx.ReportCost(&cost))
	if err != nil {
		panic(err)
	}
	fmt.Println(cost.Locking.Keys, "keys locked,", cost.Work.Blocks, "blocks read from disk")
	fmt.Println(cost.Phases.Lock+cost.Phases.Prewrite+cost.Phases.Commit <= cost.Elapsed)
	// Output:
	// 2 keys locked, 0 blocks read from disk
	// true
}
