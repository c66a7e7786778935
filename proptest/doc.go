// Package proptest contains property tests of the whole client, which run on the simulated cluster.
//
// A script is a cluster setup and a list of public calls, one per line. The properties generate scripts with
// pgregory.net/rapid and compare the calls' results with a model: a multi-version map for transactions, and the set of
// possible states of each key for RawKV. While the calls run, regions are split, merged and moved, messages are lost,
// and stores and PD fail. Some calls have a deadline so short that they fail; the script then continues.
//
// A failing script is shrunk and printed as text. It can be saved in testdata/scripts, whose files every test run
// replays.
//
// TestConcurrent generates workloads instead: transactions of every kind that run concurrently on four keys, and
// operators that abort them. The callers continue after failed calls, cancel early, write equal values, and overwrite
// all memory that they pass and receive. The checkers compare MVCC versions in the stores, not values. They check that
// no update is lost, reads are repeatable, the manual's locking recipes work, outcomes are correct and final, commit_ts
// is above every version that the transaction read, and no lock, GC barrier or operation is left over. A failure is
// printed as a history. Each line has the start time and the duration of a call in milliseconds. Names of pessimistic
// transactions begin with p.
//
// TestEngineCalls and TestConcurrentEngines add the calls of query engines to scripts and workloads: Advance, LockAt,
// marks, listings of the write buffer, cached reads, and bounds on commit_ts. They generate fewer cases.
//
// TestConcurrentSerializable makes most of these transactions serializable. Their reads must match the data at their
// commit_ts, and the recipes' invariants must hold without the recipes' locks.
//
// TestRecipesMakeProgress checks progress: on a healthy cluster the manual's counter, SQL statements and recipes
// against write skew must succeed within a bound, even for a distant client that competes with a writer that never
// pauses.
//
// TestRangeCalls passes the ranges of package tests/support/ranges, which the scripts use too, to every call that takes
// one.
//
// TestPairs runs the plans of package tests/simrun/pairs, which can combine any two options or calls.
//
// Every test run generates the same 1000 scripts for each property. To generate other scripts, and to replay a script
// with a trace of the cluster:
//
//	make props CHECKS=100000
//	go test ./proptest -v -run TestScripts/name
package proptest
