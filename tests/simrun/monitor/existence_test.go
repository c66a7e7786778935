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
			q := &ports.PessimisticLockRequest{StartTS: 10, Primary: []byte("b")}
			q.Mutations = append(q.Mutations, ports.Mutation{Key: []byte("b")})
			d.Executed(&ports.Header{}, q, &ports.PessimisticLockReply{})
			d.holdPrimary("b", 1)
			d.expire("b")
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
