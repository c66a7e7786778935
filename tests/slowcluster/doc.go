// Package slowcluster tests that a cluster which is merely slow fails no call whose caller has time.
//
// TestSlowCluster runs each operation under each kind of lasting slowness, with a ladder of delays, in virtual time.
// One such run is a cell. A cell is bad if the call fails, leaves more locks than on a fast cluster, or sends over five
// times its usual requests. goals_test.go says from which delay on that is accepted. These commands help to explain a
// bad cell:
//
//	go test ./tests/slowcluster -v -whole                                   # the first bad delay of each row
//	go test ./tests/slowcluster -v -run SlowCluster/Rollback/queue -delay 4s  # the requests of one cell
//
// TestLargeCrowdOnAHotKey runs fifty writers of one key, and bounds the requests for each commit and the longest call.
// It runs a sample of its cells, unless TIKVX_FULL_SIZE is set:
//
//	TIKVX_FULL_SIZE=1 go test ./tests/slowcluster -v -run HotKey  # the figures of every cell
package slowcluster
