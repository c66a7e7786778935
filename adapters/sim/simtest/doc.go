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
// clock stops and the call never returns. The run then fails within seconds, and names the line that waits. Use the
// task's context or [World.Context], never that of the testing.T.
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
//   - faults, script lines or bounds that the test names, but that could affect none of its runs.
//
// [Run] reports the line of each failed check. It then shrinks the run, removing faults and delays as long as the test
// still fails, and writes the result as a [Transcript] with comments that describe the events. Commit the transcript
// with the fix: [Run] replays it first from then on. [Replay] runs any transcript. Run also prints the path of an HTML
// file that shows the shrunk run as a diagram.
//
// # Leaks and hangs
//
// After a run, the remaining goroutines get a virtual hour to exit. A leaked loop with short sleeps could make that
// take real hours. Without [World.AllowLeaks], such a run fails after about ten real seconds, and is not shrunk.
//
// Allowed leaks and killed processes leave goroutines behind, which slow down later leak checks. With Go 1.25 to 1.27
// on amd64 or arm64, the checks stay fast, unless the build tag purego is set.
//
// A panic in a goroutine that is not a task ends the process. Since Go 1.26, its stack trace names the test and the
// seed, because the package adds tracebacklabels=1 to GODEBUG while it runs. Child processes inherit that setting.
//
// # Limits of random faults
//
// A run has at most 64 faults of [sim.AppFaults]. That count excludes partitions between hosts, and faults that
// fragment or coalesce the hosts' network writes.
//
// [sim.FaultSplit] splits regions at random times. Up to 16 times in a run, it also splits a region just before a
// request, so that the request's keys fall into two regions. With Config.RawKeys and without API v2, this affects only
// raw requests.
//
// # Limits of searches
//
// A thorough search ([Exhaust]) pauses tasks between steps, with these limits:
//
//   - A pause lasts at most an hour, or until a record of a table expires. It ends early to avoid the client's own
//     timeouts, for example when a transaction with locks is ten minutes old.
//   - The search fails if a record of a table expires in more than 400 days.
//   - The search may skip the pauses right after a call returns. It tries them all if the test uses [World.Clock], or
//     once one of the test's deadlines or timers has ended a call.
//   - Inside an Update without a deadline, pauses end 35 s after its start. That leaves 5 s of its default timeout,
//     which a sleep can still use up.
//   - If the client resends a lost write and the call succeeds, the search never delivers the original request.
//   - The search does not advance time just to wake a sleeping goroutine that is not a task.
//   - Tasks that poll may wait for an hour before the run fails as stuck, whatever [World.WaitFor] says.
//
// A search with Reorderings never delays the commit of Update, a client's Close, or the end of a lease in Release.
//
// See docs/simulation.md for details.
package simtest
