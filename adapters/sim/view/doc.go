// Package view draws a simulated run as a space-time diagram in one self-contained HTML file.
//
// A run is a list of [Event] values. A simulated cluster reports them to a [Recorder], such as a [Log]:
//
//	log := &view.Log{}
//	world.Record(log)
//	… // run the world
//	err := log.Picture("my run").WriteFile("run.html")
//
// The diagram has a lane for each task, each store and PD. Requests are arrows, transactions are bands with their
// outcomes, and a fault is marked on the request that it struck. The page needs no server and loads nothing. It shows
// all keys, values and names as text, and draws only the visible rows.
//
// Package simtest writes the picture of a failing test by itself. See docs/testing.md.
//
// Such a picture keeps the last 200,000 events, and its labels show the first 256 bytes of each key and value. If its
// file cannot be written, the test's result does not change.
package view
