// Package simtest tests an application on a simulated TiKV cluster with faults. Time is virtual, and a seed repeats the
// faults of a run.
//
//	func TestTransfers(t *testing.T) {
//		simtest.Check(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
//			w.NoErr(bank.Deposit(w.Context(), db, "ada", 100))
//			for i := range 4 {
//				w.Process(fmt.Sprint("teller-", i), bank.Work)
//			}
//			w.Wait() // faults happen until here; then the cluster is healthy again
//			w.NoErr(bank.Audit(w.Context(), db))
//		})
//	}
//
// [Check] runs the test for many seeds, each on a new cluster, in two modes: with two-phase commit only, and with
// one-phase and async commit, as clients of a real cluster use them. Calls fail, functions run again, and processes
// stall or die. [Run] and [RunBoth] inject only the faults that their configuration names. [Exhaust] tries every order
// and fault of a small test. The application is ordinary code with goroutines, contexts and timers, and uses the real
// client. It runs in a testing/synctest bubble: the clock advances only while every goroutine is blocked, and then
// jumps to the next event.
//
// # What makes runs repeat
//
// One task runs at a time, until it waits for the cluster, a timer or another task. The seed then decides which task
// runs next, and every fault and delay. A run does not repeat if the application depends on anything else:
//
//   - memory that tasks share without waiting for each other;
//   - the order of a map, a select with several ready cases, math/rand, or addresses;
//   - the order in which goroutines that run at the same time start further ones;
//   - the order of timers that expire at the same instant. [Check] separates the timers of different tasks.
//
// The report of a failure warns if the run does not repeat. With -sim.check each seed runs twice, and the first
// decision that differs is reported.
//
// Tasks must not wait for anything outside the bubble, such as network connections or processes. Do not hold a mutex
// during a client call if another task may wait for that mutex: synctest does not count such a task as blocked, so the
// clock stops and the call never returns. The run then fails within seconds, and names the line that waits.
//
// This command takes the place of go test. Under it a run may wait for mutexes, and the seed also decides the order of
// goroutines, select, timers and maps, and the numbers of math/rand and crypto/rand:
//
//	go run github.com/tikvx/tikvx/cmd/simtest ./...
//
// A module with a vendor folder adds the command with "go get -tool", and runs "go tool simtest ./...".
//
// # What fails a run
//
//   - a check: [World.NoErr], [World.Errorf], or testify with the World in place of testing.T;
//   - a task that returns an error, panics, or still runs some time after the cluster is healthy again;
//   - a client that cannot be closed;
//   - a request that would crash a real store ([sim.Violation]);
//   - with [World.RequireSerializable], committed transactions that have no serial order;
//   - committed data that [World.Always] rejects;
//   - with [World.Strict], a test in which no fault could happen.
//
// [Run] reports the line of each failed check. It then shrinks the run, removing faults and delays as long as the test
// still fails, and writes the result as a [Transcript] with comments that describe the events. Commit the transcript
// with the fix: [Run] replays it first from then on. [Replay] runs any transcript. Run also prints the path of an HTML
// file that shows the shrunk run as a diagram.
//
// See docs/simulation.md for details.
package simtest
