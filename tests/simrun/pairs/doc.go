// Package pairs tests the client's options and calls in combination, to find bugs in the interaction of features.
//
// A feature is an exported option or call. A seed draws a [Plan]: a cluster, two clients with random options, and
// callers that run concurrently on a few keys. Each caller has one transaction with random options and calls. Calls
// also run in statements and in the middle of scans, and Configure may add any option at any point. A caller repeats
// what has failed as the manual says. In some plans the keys of a call depend on a read, or transactions wait for
// each other in a chain. [Run] checks the following:
//
//   - Safety. Each call has the result that its comment states. Reads return the stored versions or the transaction's
//     own writes, and repeat at one timestamp. No update is lost, locked keys do not change, outcomes are true, and
//     commits are atomic. The reads of a serializable transaction match the data at its commit_ts. Requests carry their
//     transaction's options. Error.Key is a key of the call. A retry begins with the locks that the manual names. No
//     lock or GC barrier is left.
//   - Refusals. A call is ErrMisuse exactly if it matches one of the rules in rules.go, which come from the manual.
//   - Progress. On a healthy cluster a call fails only because of another transaction, and each caller finishes within
//     a bound. The bound is longer after faults, and if a pipelined transaction runs. On a calm cluster, no
//     transaction blocks a reader for more than seconds.
//
// [Coverage] records the pairs of features that have run. A test checks that the first seeds reach every pair, and that
// the lists in options.go and calls.go have all exported options and calls. To add a feature, add a line to its list,
// and a rule if it excludes another feature.
package pairs
