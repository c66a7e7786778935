// Package embed opens clients on a simulated TiKV cluster in the same process, for programs and tests without servers.
//
// [Open] starts a cluster in real time and returns a client, as tikvx.Open does for a real cluster. The client is safe
// for concurrent use. To test an application under repeatable faults, use package simtest instead.
//
// [Tasks] opens a client for the tasks of a [sim.World], in virtual time. Equal seeds give equal runs.
//
// With either kind of client, [sim.World.Intercept] lets a test observe, drop, delay or answer requests.
//
// Use [Open] for a test with a real network or real clocks. Its runs are not reproducible. To inject faults, call
// [sim.Wall.Do], which gives you the [sim.World]. [Client] opens more clients.
package embed
