package monitor_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// hitLock simulates reads that a lock blocks, cycling through Get, BatchGet and Scan.
func (d *fakeDB) hitLock(ts ports.Timestamp, key string, times int) {
	locked := &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{Key: []byte(key), StartTS: 10}}
	for i := range times {
		switch i % 3 {
		case 0:
			d.Answered(&ports.GetRequest{TS: ts}, &ports.GetReply{Err: locked})
		case 1:
			d.Answered(&ports.BatchGetRequest{TS: ts}, &ports.BatchGetReply{Pairs: []ports.Pair{{Err: locked}}})
		case 2:
			d.Answered(&ports.ScanRequest{TS: ts}, &ports.ScanReply{Pairs: []ports.Pair{{}, {Err: locked}}})
		}
	}
}

func TestNecessaryRequestsAreAccepted(t *testing.T) {
	d := newDisk()
	d.lock("a", "b")
	d.hitLock(400, "b", 9) // min_commit_ts has not been pushed above 400 yet
	d.status("a", &ports.CheckTxnStatusReply{Action: ports.ActionMinCommitTSPushed})
	d.hitLock(400, "a", 3)
	d.hitLock(400, "b", 3)
	d.hitLock(500, "b", 9) // the push applies only to the reader at 400
	d.Asked("c", &ports.Query{Kind: ports.QueryRegion}, false)
	require.Empty(t, d.Lapses)
}

// Any successful read of a key resets the count of lock hits for that key.
func TestSuccessfulReadResetsLockHits(t *testing.T) {
	d := newDisk()
	d.lock("a", "b")
	d.status("a", &ports.CheckTxnStatusReply{Action: ports.ActionMinCommitTSPushed})
	key := [][]byte{[]byte("b")}
	for _, pass := range []func(){
		func() { d.Answered(&ports.GetRequest{TS: 400, Key: key[0]}, &ports.GetReply{}) },
		func() { d.Answered(&ports.BatchGetRequest{TS: 400, Keys: key}, &ports.BatchGetReply{}) },
		func() { d.Answered(&ports.ScanRequest{TS: 400}, &ports.ScanReply{}) },
	} {
		d.hitLock(400, "b", 3)
		pass()
	}
	require.Empty(t, d.Lapses)
	d.hitLock(400, "b", 3)
	d.Answered(&ports.GetRequest{TS: 400, Key: []byte("a")}, &ports.GetReply{})
	d.Answered(&ports.BatchGetRequest{TS: 400, Keys: [][]byte{[]byte("a")}}, &ports.BatchGetReply{})
	d.hitLock(400, "b", 1)
	require.Len(t, d.Lapses, 1)
}

func TestRedundantRequestsAreReported(t *testing.T) {
	d := newDisk()
	d.lock("a", "b")
	d.status("a", &ports.CheckTxnStatusReply{Action: ports.ActionMinCommitTSPushed})
	d.hitLock(400, "b", 4)
	require.Len(t, d.Lapses, 1)
	require.Contains(t, d.Lapses[0].Text, "on \"b\" again, which may be ignored")

	d = newDisk()
	d.Asked("c", &ports.Query{Kind: ports.QueryRegion, Key: []byte("a")}, true)
	require.Len(t, d.Lapses, 1)
	require.Contains(t, d.Lapses[0].Text, "waits for that answer already")
}
