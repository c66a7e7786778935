package monitor_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// prewriteAbsent simulates a successful prewrite of a key that must not exist.
func (d *fakeDB) prewriteAbsent(key string, kind ports.LockKind) {
	d.Executed(&ports.Header{}, &ports.PrewriteRequest{
		Primary: []byte("a"), StartTS: 10, Mutations: []ports.Mutation{{Key: []byte(key), Kind: kind}},
	}, &ports.PrewriteReply{})
}

func (d *fakeDB) heartbeat(primary string) {
	d.Executed(&ports.Header{}, &ports.TxnHeartBeatRequest{Primary: []byte(primary), StartTS: 10},
		&ports.TxnHeartBeatReply{})
}

// holdPrimary shows the monitor a pessimistic primary lock with the given TTL.
func (d *fakeDB) holdPrimary(key string, ttl uint64) {
	d.locks[key] = &mvcc.Lock{
		Primary: []byte(key), StartTS: 10, ForUpdateTS: 11, Kind: ports.KindPessimisticLock, TTL: ttl,
	}
	d.heartbeat(key)
}

// relock shows the monitor a pessimistic lock request for the primary key. It changes no lock.
func (d *fakeDB) relock(key string, ttl uint64) {
	d.Executed(&ports.Header{}, &ports.PessimisticLockRequest{
		Primary: []byte(key), StartTS: 10, TTL: ttl, Mutations: []ports.Mutation{{Key: []byte(key)}},
	}, &ports.PessimisticLockReply{})
}

// expire rolls back a primary lock as expired, 2 ms after the transaction's start.
func (d *fakeDB) expire(key string) {
	d.now = 2 << 18
	delete(d.locks, key)
	d.status(key, &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback})
}

func TestExistenceAndTTLAccept(t *testing.T) {
	for name, run := range map[string]func(*fakeDB){
		"insert of what was deleted": func(d *fakeDB) {
			d.records["a"] = []mvcc.Write{
				{CommitTS: 5}, {CommitTS: 8, Kind: ports.KindDelete}, {CommitTS: 9, Kind: ports.KindLock},
			}
			d.prewriteAbsent("a", ports.KindInsert)
			d.prewriteAbsent("a", ports.KindCheckNotExists)
			d.lock("a")
			d.commit(15, "a")
		},
		"checked again after the commit": func(d *fakeDB) {
			d.prewriteAbsent("b", ports.KindCheckNotExists)
			d.lock("a")
			d.commit(15, "a")
			d.records["b"] = []mvcc.Write{{CommitTS: 20}}
			d.prewriteAbsent("b", ports.KindCheckNotExists)
		},
		"new primary lock after a release": func(d *fakeDB) {
			d.holdPrimary("b", 100)
			delete(d.locks, "b")
			d.Executed(&ports.Header{}, &ports.PessimisticRollbackRequest{StartTS: 10, Keys: [][]byte{[]byte("b")}},
				&ports.PessimisticRollbackReply{})
			d.holdPrimary("b", 1)
			d.expire("b")
		},
		"new primary beside a lost release": func(d *fakeDB) {
			d.holdPrimary("b", 100)
			d.holdPrimary("a", 1)
			d.expire("a")
		},
		"primary lock replaced": func(d *fakeDB) {
			d.holdPrimary("b", 100)
			d.locks["b"].TTL = 1
			d.relock("b", 1)
			d.expire("b")
		},
		"primary lock lost, and taken again after a wait": func(d *fakeDB) {
			d.holdPrimary("b", 100)
			delete(d.locks, "b")
			d.relock("b", 1)
			d.holdPrimary("b", 1)
			d.expire("b")
		},
		"primary lock flushed again": func(d *fakeDB) {
			d.holdPrimary("a", 100)
			d.flush(1, "a", "a")
			d.expire("a")
		},
		"killed after its time": func(d *fakeDB) {
			d.lock("a")
			d.locks["a"].TTL = 1
			d.heartbeat("a")
			d.expire("a")
		},
	} {
		d := newDisk()
		run(d)
		require.Empty(t, d.Wrong, name)
	}
}

func TestExistenceAndTTLReject(t *testing.T) {
	for _, c := range []struct {
		what string
		run  func(*fakeDB)
	}{
		{"which it inserted, and which was there since 5", func(d *fakeDB) {
			d.records["a"] = []mvcc.Write{{CommitTS: 5}}
			d.prewriteAbsent("a", ports.KindInsert)
			d.lock("a")
			d.commit(15, "a")
		}},
		{"promised that \"b\" is absent", func(d *fakeDB) {
			d.records["b"] = []mvcc.Write{{CommitTS: 5}}
			d.prewriteAbsent("b", ports.KindCheckNotExists)
		}},
		{"was to live until 100", func(d *fakeDB) {
			d.holdPrimary("a", 100)
			d.holdPrimary("a", 1)
			d.expire("a")
		}},
		{"was to live until 101", func(d *fakeDB) { // the request has left the lock alone
			d.holdPrimary("a", 101)
			d.relock("a", 1)
			d.expire("a")
		}},
		{"was to live until 50", func(d *fakeDB) { // the new lock has its own TTL
			d.holdPrimary("a", 100)
			d.locks["a"].TTL = 50
			d.relock("a", 50)
			d.expire("a")
		}},
		{"was to live until 102", func(d *fakeDB) { // the store has shortened a TTL without a request for it
			d.holdPrimary("a", 102)
			d.locks["a"].TTL = 1
			d.Executed(&ports.Header{}, &ports.FlushRequest{
				Primary: []byte("a"), StartTS: 10, TTL: 200, Generation: 1, Mutations: []ports.Mutation{{Key: []byte("a")}},
			}, &ports.FlushReply{})
			d.expire("a")
		}},
		{"was to live until 2", func(d *fakeDB) {
			d.lock("a")
			d.locks["a"].TTL = 2
			d.heartbeat("a")
			d.expire("a")
		}},
	} {
		d := newDisk()
		c.run(d)
		require.Contains(t, strings.Join(d.Wrong, "; "), c.what)
	}
}
