package explore

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// request is an immutable, interned copy of a request that a state machine has sent.
type request struct {
	id          uint32
	fingerprint uint64
	to          ports.StoreID
	header      ports.Header
	body        ports.Request
	text        string
	// readTS is the timestamp to which the request advances the store's max_ts, or 0. fastCommit is set if the store
	// chooses the commit_ts, above max_ts.
	readTS     ports.Timestamp
	fastCommit bool
}

// reply is an immutable, interned reply of a store. State machines borrow it.
type reply struct {
	id          uint32
	fingerprint uint64
	body        ports.Reply
	text        string
}

// request returns the interned copy of a request.
func (x *Explorer) request(to ports.Endpoint, hdr *ports.Header, req ports.Request) *request {
	header := *hdr
	header.MaxExecution = 0 // time is not modelled
	fingerprint := fold(fold(digestText(identity(&header)), uint64(req.Verb())), digestText(identity(req)))
	fingerprint = fold(fingerprint, uint64(to.Store))
	if r := x.requests[fingerprint]; r != nil {
		return r
	}
	header.ResolvedLocks = append([]ports.Timestamp(nil), hdr.ResolvedLocks...)
	header.CommittedLocks = append([]ports.Timestamp(nil), hdr.CommittedLocks...)
	command := commandOf(req.Verb())
	r := &request{
		id: uint32(len(x.requests)), fingerprint: fingerprint, to: to.Store, header: header, body: command.clone(req),
	}
	r.text = command.describeRequest(r.body)
	if r.readTS = sim.RaisesMaxTS(r.body); r.readTS == ports.MaxTimestamp {
		r.readTS = 0
	}
	if q, ok := r.body.(*ports.PrewriteRequest); ok {
		r.fastCommit = q.TryOnePC || q.UseAsyncCommit
	}
	x.requests[fingerprint] = r
	return r
}

// reply interns a reply that the engine has just produced.
func (x *Explorer) reply(body ports.Reply) *reply {
	fingerprint := fold(digestText(identity(body)), uint64(body.Verb()))
	if r := x.replies[fingerprint]; r != nil {
		return r
	}
	r := &reply{id: uint32(len(x.replies)), fingerprint: fingerprint, body: body, text: describeReply(body)}
	x.replies[fingerprint] = r
	x.replyList = append(x.replyList, r)
	return r
}

// identity encodes a value so that only equal values have equal encodings. JSON can encode all fields of the structs in
// package ports.
func identity(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("explore: %T: %v", v, err))
	}
	return text
}

// describeReply describes a reply in a few words.
func describeReply(body ports.Reply) string {
	if f := body.Region(); f != nil {
		return faultText(f)
	}
	return commandOf(body.Verb()).describeReply(body)
}

func faultText(f *ports.RegionFault) string {
	switch f.Kind {
	case ports.FaultNotLeader:
		return "not leader"
	case ports.FaultEpochNotMatch:
		return "epoch not match"
	case ports.FaultKeyNotInRegion:
		return "key not in region"
	default:
		return "region not found"
	}
}

func errorText(e *ports.KeyError) string {
	if e == nil {
		return "ok"
	}
	if _, missing := e.MissingLock(); missing {
		return "lock not found"
	}
	switch e.Kind {
	case ports.KeyLocked:
		return "locked by " + holders(&e.Lock)
	case ports.KeyWriteConflict:
		return "write conflict"
	case ports.KeyTxnNotFound:
		return "not found"
	case ports.KeyCommitTSExpired:
		return "commit timestamp expired"
	default:
		return "refused"
	}
}

// holders formats the start_ts of the transactions that hold a lock.
func holders(l *ports.Lock) string {
	if len(l.Shared) == 0 {
		return tsName(l.StartTS)
	}
	var names []string
	for i := range l.Shared {
		names = append(names, tsName(l.Shared[i].StartTS))
	}
	return strings.Join(names, ", ")
}

// tsName formats a timestamp by its logical part, which gives its order among all timestamps.
func tsName(ts ports.Timestamp) string { return fmt.Sprintf("T%d", ts.Logical()) }

func keyList(keys [][]byte) string {
	var b strings.Builder
	for i, k := range keys {
		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(k)
	}
	return b.String()
}
