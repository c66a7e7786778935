// Package conform specifies a store's response to each command, in scripts that run on the simulated cluster.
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
// The directory recorded holds a real TiKV's responses to each script of testdata and to further probes, with all
// fields of the replies. The simulated cluster must give the same responses.
//
// A [Comparison] finds differences that no script covers. It runs random commands on the simulated cluster and on
// another target, and shrinks a sequence that gets different responses.
package conform
