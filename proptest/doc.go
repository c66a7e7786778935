// Package proptest has properties of the whole client, tested on the simulated cluster.
//
// A script is a cluster and a list of public calls, one a line. Properties draw scripts with pgregory.net/rapid, and
// compare what the calls return with a model: for transactions a map with versions, for raw keys everything that a key
// can hold. While the calls are made, regions are split, merged and moved, messages are lost, and stores and PD fail.
// Some calls have contexts so short that they fail, too; the script then goes on.
//
// A script that fails is made smaller and printed as text. It can be kept as a file of testdata/scripts, which each run
// plays again.
//
// TestConcurrent draws workloads instead: transactions of every kind that run at the same time on four keys, and
// operators who abort them. Their callers go on after failed calls, give up early, write equal bytes, and overwrite all
// memory that they pass and receive. The judges compare versions in the stores, not values: no update is lost, reads
// are repeatable, the manual's recipes hold, outcomes are true and final, a commit comes after all that it has read,
// and no lock, GC barrier or operation is left. A failure is printed as a history. Each line has the time at which a
// call began and its duration in milliseconds; names of pessimistic transactions begin with p.
//
// The tests draw the same 1000 scripts for each property in every run. For others, and to play a script with a trace of
// the cluster:
//
//	make props CHECKS=100000
//	go test ./proptest -v -run TestScripts/name
package proptest
