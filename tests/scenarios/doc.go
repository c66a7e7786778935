// Package scenarios holds the scenario tests of the client on the simulated cluster. Each file is named after its
// subject. The table in guarantees_test.go and the ledger in tests/parity refer to many of these tests by name.
//
// The files harness*_test.go hold the shared code. A test chooses a runner by the kind of control that it needs:
//
//	run, runOnTwoRegions     simtest: ordinary goroutines, contexts and time.Sleep, in virtual time
//	runTask, runWithHolder   tasks of a sim.World, with direct access to the world; the fastest way
//	newCluster               the test's goroutine steps the world, and can inspect it between calls
//	runOnWall, openWall      embed.Open, with the client's real driver, in virtual or real time
//
// A test injects faults with a script (sim.World.Script) or with an interceptor (sim.World.Intercept and
// sim.World.InterceptPD). It does not wrap the client's ports.
//
// Tests call t.Parallel, unless they measure the process, and must not change package-level variables.
package scenarios
