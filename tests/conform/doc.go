// Package conform specifies a store's response to each command, in scripts that run on the simulated cluster and on
// independent store implementations.
//
// The expected responses are TiKV's, either recorded or derived from its source code. They are never regenerated
// automatically. A script is a sequence of commands on one connection:
//
//	command name=value flag
//	input, where the command has any
//	----
//	the answer
//
// Timestamps are in milliseconds, with "+n" for a logical part. Keys are written without the prefix that isolates
// scripts from each other. A command with as=NAME runs asynchronously, and "await NAME" returns its response.
//
// Every command runs on every target. If a store responds differently, the command is followed by
//
//	differs on=NAME why=(in which way, and by what right)
//	----
//	what that store answers
//
// and the store must give exactly that response, so a difference that has disappeared fails like a new difference. A
// following command with on=NAME and why=(…) runs only on that store. Such a command can bring the store's data back in
// line with the other targets.
//
// A command that a store does not support is explained once, in testdata/lacking. The store's response to it is probed
// before the scripts run. On that store, a script stops before the first unsupported command. "end on=NAME why=(…)"
// stops a script on the named store only.
//
// The directory recorded holds responses of a real TiKV, with all fields. These scripts run only on the simulated
// cluster.
//
// A [Comparison] finds differences that no script covers. It runs random commands on the simulated cluster and on
// another target, and shrinks a sequence that gets different responses.
package conform
