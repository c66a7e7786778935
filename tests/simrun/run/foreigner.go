package run

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// foreignKind is how a foreign transaction locks its keys, and commits.
type foreignKind uint8

const (
	foreignPipelined foreignKind = iota
	foreignPessimistic
	// foreignPessimisticAsync is committed by its prewrites.
	foreignPessimisticAsync
	// foreignForced locks keys whatever their newest versions are.
	foreignForced
	// foreignShared has all locks but that of the primary together with others, and writes nothing.
	foreignShared
	foreignOptimistic
	foreignAsync
	numForeignKinds
)

var foreignKindNames = [numForeignKinds]string{
	"pipelined transaction", "pessimistic transaction", "pessimistic transaction with async commit",
	"transaction with forced locks", "transaction with shared locks", "optimistic transaction",
	"optimistic transaction with async commit",
}

// String returns the name.
func (k foreignKind) String() string { return foreignKindNames[k] }

// foreigner is a client that speaks TiKV's protocol by itself, and may stop after any request.
type foreigner struct {
	world  *sim.World
	client *sim.Client
	task   *sim.Task
	answer ports.Event
	// answered: answer belongs to the last request.
	answered bool
	keys     [][]byte
	value    []byte
	start    ports.Timestamp
	began    ports.Instant
	ttl      uint64
}

// Post implements [ports.Sink].
func (f *foreigner) Post(ev ports.Event) {
	if ev.Reply != nil {
		ev.Reply = f.copyOf(ev.Reply)
	}
	f.answer, f.answered = ev, true
	f.task.Unpark()
}

// await waits for an answer. The task may be woken for other reasons, too.
func (f *foreigner) await() {
	for !f.answered {
		f.task.Park()
	}
	f.answered = false
}

// copyOf keeps what a foreign client uses of a reply, which is lent.
func (f *foreigner) copyOf(reply ports.Reply) ports.Reply {
	switch r := reply.(type) {
	case *ports.PrewriteReply:
		return &ports.PrewriteReply{
			ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors), MinCommitTS: r.MinCommitTS,
		}
	case *ports.PessimisticLockReply:
		return &ports.PessimisticLockReply{
			ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors),
		}
	case *ports.FlushReply:
		return &ports.FlushReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Errors: slices.Clone(r.Errors)}
	case *ports.TxnHeartBeatReply:
		return &ports.TxnHeartBeatReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}}
	case *ports.CommitReply:
		return &ports.CommitReply{ReplyHeader: ports.ReplyHeader{Fault: r.Fault}, Err: r.Err}
	}
	return reply
}

// stops decides whether the client dies here, perhaps after some heartbeats.
func (f *foreigner) stops() bool {
	if f.world.Choose(sim.SiteWorkload, 8) != 0 {
		return false
	}
	for range max(0, f.world.Choose(sim.SiteWorkload, 12)-8) {
		f.task.Sleep(time.Duration(f.ttl) * time.Millisecond / 2)
		f.send(f.keys[0], &ports.TxnHeartBeatRequest{Primary: f.keys[0], StartTS: f.start, AdviseLockTTL: f.ttl + f.age()})
	}
	return true
}

// timestamp asks PD.
func (f *foreigner) timestamp() ports.Timestamp {
	f.client.Timestamp(f.client.Now().Add(load.CallTimeout), ports.Tok{}, f)
	f.await()
	return f.answer.TS
}

// send sends a request for a key to the leader of its region, and returns the reply; nil if there is none that counts.
func (f *foreigner) send(at []byte, req ports.Request) ports.Reply {
	name := key.Codec{}.RegionKey(nil, at)
	for range 5 {
		for _, r := range f.world.Regions() {
			leader, ok := r.Peer(r.Leader)
			if !ok || !r.Range.Contains(name) {
				continue
			}
			to := ports.Endpoint{Store: leader.Store}
			for _, s := range f.world.Stores() {
				if s.ID == leader.Store {
					to.Address = s.Address
				}
			}
			hdr := ports.Header{Region: r.RegionVersion, Peer: leader, IsRetry: f.answer.Reply != nil}
			f.client.Submit(to, &hdr, req, f.client.Now().Add(load.CallTimeout), ports.Tok{}, f)
			f.await()
			if f.answer.Kind == ports.EventReply && f.answer.Reply.Region() == nil {
				return f.answer.Reply
			}
			break
		}
		const pause = 10 // milliseconds, which the life of a lock gains
		f.task.Sleep(pause * time.Millisecond)
		switch q := req.(type) {
		case *ports.PrewriteRequest:
			q.TTL += pause
		case *ports.FlushRequest:
			q.TTL += pause
		case *ports.PessimisticLockRequest:
			q.TTL += pause
		}
	}
	return nil
}

// transact runs one transaction, and reports whether it stopped before the end.
func (f *foreigner) transact() (kind foreignKind, left bool) {
	f.began = f.client.Now()
	f.start = f.timestamp()
	f.value = fmt.Append(nil, "foreign", f.start)
	// Any key can be the primary.
	i := f.world.Choose(sim.SiteWorkload, len(f.keys))
	f.keys[0], f.keys[i] = f.keys[i], f.keys[0]
	switch kind = foreignKind(f.world.Choose(sim.SiteWorkload, int(numForeignKinds))); {
	case kind == foreignPipelined:
		return kind, f.pipelined()
	case kind < foreignOptimistic:
		return kind, f.locked(kind)
	}
	return kind, f.prewritten(kind, 0)
}

// locked takes pessimistic locks, and prewrites the keys.
func (f *foreigner) locked(kind foreignKind) (left bool) {
	forUpdate := f.timestamp()
	for i, k := range f.keys {
		if f.stops() {
			return true
		}
		lock := ports.KindPessimisticLock
		if i > 0 && kind == foreignShared {
			lock = ports.KindSharedPessimisticLock
		}
		r, ok := f.send(k, &ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: lock, Key: k}}, Primary: f.keys[0], StartTS: f.start, TTL: f.ttl + f.age(),
			ForUpdateTS: forUpdate, IsFirstLock: i == 0, WaitTimeout: -1, MinCommitTS: forUpdate + 1,
			ForceLock: kind == foreignForced,
		}).(*ports.PessimisticLockReply)
		if !ok || len(r.Errors) > 0 {
			return true
		}
	}
	return f.prewritten(kind, forUpdate)
}

// age is the time since the start of the transaction, in milliseconds.
func (f *foreigner) age() uint64 { return uint64(f.client.Now().Sub(f.began).Milliseconds()) }

// prewritten writes the keys one by one, in any order but for the primary of a pessimistic transaction.
func (f *foreigner) prewritten(kind foreignKind, forUpdate ports.Timestamp) (left bool) {
	least, async := f.start+1, kind == foreignAsync || kind == foreignPessimisticAsync
	for _, k := range f.shuffled(forUpdate != 0) {
		if f.stops() {
			return true
		}
		q := &ports.PrewriteRequest{
			Mutations: []ports.Mutation{f.mutation(kind, k)}, Primary: f.keys[0], StartTS: f.start, TTL: f.ttl + f.age(),
			TxnSize: uint64(len(f.keys)), MinCommitTS: max(f.start, forUpdate) + 1, UseAsyncCommit: async,
		}
		if forUpdate != 0 {
			q.ForUpdateTS, q.Actions = forUpdate, []ports.PessimisticAction{ports.DoPessimisticCheck}
		}
		if async && string(k) == string(f.keys[0]) {
			q.Secondaries = f.keys[1:]
		}
		r, ok := f.send(k, q).(*ports.PrewriteReply)
		if async && f.world.Choose(sim.SiteWorkload, 3) == 1 {
			f.repeat(k, q)
		}
		if !ok || len(r.Errors) > 0 {
			return true
		}
		if least = max(least, r.MinCommitTS); async && r.MinCommitTS == 0 {
			return true // the store has written plain locks; the client dies of it
		}
	}
	if !async {
		least = f.timestamp()
	}
	return f.commit(least, f.keys)
}

// lateSender is the name of the clients that deliver what another one has sent earlier.
const lateSender = "late"

// repeat lets a request arrive once more, up to five seconds later, as an attempt does that its client has given up.
// The network doubles no prewrite that can commit.
func (f *foreigner) repeat(at []byte, req ports.Request) {
	f.world.Go("late", func(t *sim.Task) {
		t.Sleep(10 * time.Millisecond << f.world.Choose(sim.SiteWorkload, 10))
		late := foreigner{world: f.world, client: f.world.Client(lateSender), task: t}
		late.send(at, req)
		late.client.Close()
	})
}

// mutation is what a transaction does to a key.
func (f *foreigner) mutation(kind foreignKind, k []byte) ports.Mutation {
	switch {
	case kind != foreignShared:
		return ports.Mutation{Key: k, Value: f.value}
	case string(k) == string(f.keys[0]):
		return ports.Mutation{Kind: ports.KindLock, Key: k}
	}
	return ports.Mutation{Kind: ports.KindSharedLock, Key: k}
}

// shuffled returns the keys in another order.
func (f *foreigner) shuffled(primaryFirst bool) [][]byte {
	keys := slices.Clone(f.keys)
	for i := len(keys) - 1; i > 0 && !primaryFirst; i-- {
		j := f.world.Choose(sim.SiteWorkload, i+1)
		keys[i], keys[j] = keys[j], keys[i]
	}
	return keys
}

// pipelined sends the keys to the stores as a transaction does that grows beyond its buffer.
func (f *foreigner) pipelined() (left bool) {
	for i, k := range f.keys {
		if f.stops() {
			return true
		}
		r, ok := f.send(k, &ports.FlushRequest{
			Mutations: []ports.Mutation{{Key: k, Value: f.value}}, Primary: f.keys[0], StartTS: f.start,
			MinCommitTS: f.start + 1, Generation: uint64(i + 1), TTL: f.ttl + f.age(),
		}).(*ports.FlushReply)
		if !ok || len(r.Errors) > 0 {
			return true
		}
	}
	return f.commit(f.timestamp(), f.keys)
}

// commit commits the primary and then the other keys, as far as the client gets.
func (f *foreigner) commit(at ports.Timestamp, keys [][]byte) (left bool) {
	for i, k := range keys {
		for range 2 { // it stops here more often than elsewhere
			if f.stops() {
				return true
			}
		}
		r, ok := f.send(k, &ports.CommitRequest{
			Keys: [][]byte{k}, Primary: f.keys[0], StartTS: f.start, CommitTS: at, IsPrimary: i == 0,
		}).(*ports.CommitReply)
		if !ok || r.Err != nil {
			return true
		}
	}
	return false
}
