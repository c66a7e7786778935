package raw

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// writeEnd says how the call of a merged write ends.
type writeEnd int

const (
	answered writeEnd = iota
	expiredWhileGathering
	cancelledWhileGathering
	cancelledWhileSubmitting
	cancelledInFlight
	writeEnds
)

const sealedAt = 10

// mergedCall is a write of a searched configuration.
type mergedCall struct {
	key byte
	end writeEnd
}

// eachConfiguration calls f with all lists of up to three writes of two keys.
func eachConfiguration(calls []mergedCall, f func([]mergedCall)) {
	if len(calls) > 0 {
		f(calls)
	}
	for n := 0; n < 2*int(writeEnds) && len(calls) < 3; n++ {
		eachConfiguration(append(calls, mergedCall{byte('a' + n%2), writeEnd(n / 2)}), f)
	}
}

// requestOf returns the request that the i-th call sends alone.
func requestOf(class WriteClass, i int, key byte) ports.Request {
	if class.Verb == ports.VerbRawDelete {
		return &ports.RawDeleteRequest{Key: []byte{key}, CF: class.CF, ForCAS: class.ForCAS}
	}
	put := &ports.RawPutRequest{Key: []byte{key}, Value: []byte{byte(i)}, CF: class.CF, ForCAS: class.ForCAS}
	if class.Expires {
		put.TTL = uint64(1 + i)
	}
	return put
}

// applyTo describes the last write of each key, with all its settings.
func applyTo(t *testing.T, state map[string]string, req ports.Request) {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		state[string(q.Key)] = fmt.Sprint(*q)
	case *ports.RawDeleteRequest:
		state[string(q.Key)] = fmt.Sprint(*q)
	case *ports.RawBatchPutRequest:
		for i, p := range q.Pairs {
			require.True(t, i == 0 || bytes.Compare(q.Pairs[i-1].Key, p.Key) < 0, "no key may be in a batch twice")
			applyTo(t, state, &ports.RawPutRequest{Key: p.Key, Value: p.Value, TTL: p.TTL, CF: q.CF, ForCAS: q.ForCAS})
		}
	case *ports.RawBatchDeleteRequest:
		for _, key := range q.Keys {
			applyTo(t, state, &ports.RawDeleteRequest{Key: key, CF: q.CF, ForCAS: q.ForCAS})
		}
	}
}

// submitMerged takes calls through all stages. It returns their request, or nil, and what they would write alone.
func submitMerged(t *testing.T, class WriteClass, calls []mergedCall) (*Merged, ports.Request, map[string]string) {
	m, want := &Merged{}, map[string]string{}
	cancel := func(end writeEnd, result Cancellation) {
		for i, c := range calls {
			if c.end == end {
				require.Equal(t, result.String(), m.Cancel(i).String(), "%v", calls)
			}
		}
	}
	for i, c := range calls {
		w, ok := WriteOf(requestOf(class, i, c.key))
		require.True(t, ok && m.Admits(&w, ports.API1))
		deadline := ports.Instant(sealedAt + 1)
		if c.end == expiredWhileGathering {
			deadline = sealedAt
		}
		m.Add(&w, deadline)
		clear(w.Key) // the request is only borrowed
		clear(w.Value)
	}
	cancel(cancelledWhileGathering, Withdrawn)
	size := m.Seal(sealedAt)
	cancel(cancelledWhileSubmitting, Postponed)
	var req ports.Request
	if size > 0 {
		req = m.Request()
	}
	m.Submitted()
	cancel(cancelledInFlight, InFlight)
	for i, c := range calls {
		sent := c.end != expiredWhileGathering && c.end != cancelledWhileGathering
		require.Equal(t, sent, m.Carries(i), "%v", calls)
		if sent {
			applyTo(t, want, requestOf(class, i, c.key))
			size--
		}
	}
	require.Zero(t, size)
	return m, req, want
}

// In every small configuration, the request has the effect of those writes whose calls were in progress when it was
// sealed, one after another. After a rejection, exactly the writes whose calls still wait are resent, each unchanged.
func TestMergedWritesEqualSingleWrites(t *testing.T) {
	for _, class := range []WriteClass{
		{Verb: ports.VerbRawPut, ForCAS: true}, {Verb: ports.VerbRawPut, CF: "default", Expires: true},
		{Verb: ports.VerbRawDelete, CF: "default", ForCAS: true}, {Verb: ports.VerbRawDelete},
	} {
		eachConfiguration(nil, func(calls []mergedCall) {
			m, req, want := submitMerged(t, class, calls)
			got := map[string]string{}
			applyTo(t, got, req)
			require.Equal(t, want, got, "%v", calls)
			if req == nil {
				return
			}
			rejection := &ports.RawWriteReply{Of: req.Verb(), Text: "max key size exceeded"}
			for i, c := range calls {
				alone := m.Resend(i, rejection)
				require.Equal(t, c.end == answered && req.Verb() != class.Verb, alone != nil, "%v", calls)
				if alone != nil {
					require.Equal(t, 1, alone.Seal(sealedAt))
					require.Equal(t, requestOf(class, i, c.key), alone.Request())
				}
			}
		})
	}
}

// Each write gets the batch's reply, unless that proves that the batch was rejected for its content.
func TestMergedWritesAreResentOnlyIfCertainlyNotApplied(t *testing.T) {
	m, _, _ := submitMerged(t, WriteClass{Verb: ports.VerbRawPut}, []mergedCall{{key: 'a'}, {key: 'b'}})
	check := func(reply ports.RawWriteReply, resent bool) {
		reply.Of = ports.VerbRawBatchPut
		require.Equal(t, resent, m.Resend(0, &reply) != nil, "%+v", reply)
		own, ok := m.Answer(&reply)
		reply.Of = ports.VerbRawPut
		require.True(t, ok)
		require.Equal(t, reply, own)
	}
	for kind := ports.FaultOther; kind <= ports.FaultUndeterminedResult; kind++ {
		f := &ports.RegionFault{Kind: kind}
		resent := kind == ports.FaultKeyNotInRegion || kind == ports.FaultRaftEntryTooLarge
		require.False(t, resent && f.MayBeApplied())
		check(ports.RawWriteReply{Fault: f}, resent)
	}
	for text, resent := range map[string]bool{
		"": false, "max key size exceeded": true, "undetermined write result": false, "scheduler is too busy": false,
		"a new error": false,
	} {
		check(ports.RawWriteReply{Text: text}, resent)
	}
	for _, other := range []ports.Reply{
		nil, &ports.RawGetReply{}, &ports.RawWriteReply{Of: ports.VerbRawPut, Text: "max key size exceeded"},
	} {
		_, ok := m.Answer(other)
		require.False(t, ok)
		require.Nil(t, m.Resend(0, other))
	}
}

func TestOnlySimilarSmallWritesShareARequest(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	var m Merged
	first, _ := WriteOf(&ports.RawPutRequest{Key: a})
	m.Add(&first, ports.Never)
	admits := func(req ports.Request, api ports.APIVersion) bool {
		w, ok := WriteOf(req)
		return ok && m.Admits(&w, api)
	}
	for _, req := range []ports.Request{
		&ports.RawPutRequest{Key: b, TTL: 1}, &ports.RawPutRequest{Key: b, CF: "write"},
		&ports.RawPutRequest{Key: b, ForCAS: true}, &ports.RawDeleteRequest{Key: b},
		&ports.RawCompareAndSwapRequest{Key: b}, &ports.RawBatchPutRequest{},
		&ports.RawPutRequest{Key: b, Value: make([]byte, maxSharedWrite)},
		&ports.RawPutRequest{Key: make([]byte, maxSharedWrite+1)},
	} {
		require.False(t, admits(req, ports.API1), "%T", req)
	}
	require.True(t, admits(&ports.RawPutRequest{Key: a}, ports.API1))
	require.False(t, admits(&ports.RawPutRequest{Key: a}, ports.API2))
	require.True(t, admits(&ports.RawPutRequest{Key: b}, ports.API2))

	large, ok := WriteOf(&ports.RawPutRequest{Key: b, Value: make([]byte, maxSharedWrite-1)})
	require.True(t, ok)
	for range maxSharedBytes / maxSharedWrite {
		require.False(t, m.Full())
		m.Add(&large, ports.Never)
	}
	require.True(t, m.Full())
}
