// Package coretest is the environment in which the tests of core run one state machine, without a driver.
//
//   - A [Runner] plays a script of events and returns the transcript. [Transitions] checks how a machine handles every
//     kind of event in the state that a script has reached.
//   - A [Cluster] is a fake TiKV and PD for property tests. It responds to a machine's effects in random order, and
//     injects faults. Its stores run on the simulator's storage engine.
//
// Scripts and transcripts write a timestamp as T5 (5 ms), T5+3 (with a logical part) or max. The functions that parse
// scripts panic on invalid text, which is a mistake in the test.
package coretest
