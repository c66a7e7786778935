// Package slow tests that a cluster which is merely slow fails no call whose caller has time.
//
// TestSlowCluster runs each operation under each kind of lasting slowness, with a ladder of delays, in virtual time.
// One such run is a cell. A cell is bad if the call fails, leaves more locks than on a fast cluster, or sends over five
// times its usual requests. goals_test.go says from which delay on that is accepted. These commands help to explain a
// bad cell:
//
//	go test ./tests/slow -v -whole                                   # the first bad delay of each row
//	go test ./tests/slow -v -run SlowCluster/Rollback/queue -delay 4s  # the requests of one cell
package slow
